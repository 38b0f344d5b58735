//go:build partitions128

package cluster

// Partitions is 128 in long simulations. The rules are the same for each partition, and with 4096,
// half of a simulation's time goes to the tables of partitions without keys.
const Partitions = 128
