# Configuration of a Headroom node. `headroom-node help --all run` describes every key, and
# `headroom-node check` validates this file. Unchanged, it starts a single-node cluster on
# loopback. `headroom-node init` writes a complete file for each server of a plan.

data-dir: /var/lib/headroom
http: 127.0.0.1:9300                  # the console, /metrics, /readyz

# For a cluster of several machines, give each node its own address and the same seeds.
# Create the credentials with `headroom-node certs`, readable by the group headroom. After a
# trial start without them, empty data-dir, which belongs to a node with a random ID.
#cluster-name: shop
#listen: 10.0.0.1:4300
#seeds: [10.0.0.1:4300, 10.0.0.2:4300]
#credentials: /etc/headroom/credentials
#rack: 1                              # replicas are placed in different racks

# For Redis clients. Another address also needs client-protocol-tls and client-protocol-users.
#redis-protocol: 127.0.0.1:6379
#redis-namespace: default

# Configure the same namespaces on all nodes. Without a device, records are kept in
# memory, and in a log in data-dir that grows to about twice their size.
# The service can access block devices, and files under /var/lib/headroom or /mnt.
#namespaces:
#  - name: default
#    replication-factor: 2
#    memory-limit: 4GiB
#  - name: orders
#    device: /var/lib/headroom/orders.dev
#    device-size: 200GiB
#    default-ttl: 30d
