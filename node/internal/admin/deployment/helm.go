package deployment

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"headroom/node/sizing"
	"headroom/workloads/units"
)

const (
	mib = 1 << 20
	gib = 1 << 30
	// minVolumeBytes is the chart's default size of the volume for data-dir.
	minVolumeBytes = 10 * gib
	// defaultClaimBytes is the size of a pod's device if the plan has none.
	defaultClaimBytes = 100 * gib
)

const helmHeader = `# Values for Headroom's Helm chart, written by ` + "`headroom-node init`" + `. In this directory:
#   kubectl create secret generic %[1]s-ca --from-file=ca
#   kubectl create secret generic %[1]s-users --from-file=users
#   helm install %[1]s CHART --values values.yaml --set image.repository=REPOSITORY
# For local flash, add its storageClass to each entry of devices.
`

// helmValues returns the values that deploy the plan with the Helm chart.
func (d *deployment) helmValues() string {
	name := kubernetesName(d.state.ClusterName)
	config := d.withRedisKeys(d.plan.podConfig).overlay(d.hosts.shared.config)
	namespaces, devices := d.helmNamespaces(config.namespaces())
	memory := d.podMemory(config.namespaces())

	values := block{
		{"replicas", strconv.Itoa(cmp.Or(len(d.hosts.dataHosts()), d.plan.cluster.Nodes))},
		{"antiAffinity", "required"}, // the plan assumes that a server's failure takes one node
		{"existingCASecret", name + "-ca"},
	}
	if zones := d.hosts.zonesInUse(); len(zones) > 0 {
		// The chart numbers the racks by position, so a zone that was removed leaves a name that no server has.
		inRackOrder := slices.Clone(d.state.Zones)
		for i, zone := range inRackOrder {
			if !slices.Contains(zones, zone) {
				inRackOrder[i] = fmt.Sprint("unused-rack-", i+1)
			}
		}
		values = values.with("zones", inRackOrder)
	}

	resources := block{{"limits", block{{"memory", fmt.Sprintf("%dMi", memory/mib)}}}}
	if cpu := d.plan.Pod.CPU; cpu > 0 {
		resources = resources.with("requests", block{{"cpu", fmt.Sprintf("%.0fm", 1000*cpu)}})
	}
	values = values.with("resources", resources)

	if volume := podVolume(config.namespaces(), memory); volume > 0 {
		values = values.with("persistence", block{{"size", fmt.Sprintf("%dGi", max(volume+gib, minVolumeBytes)/gib)}})
	}
	if len(devices) > 0 {
		values = values.with("devices", devices)
	}
	if port := d.hosts.ports["redis"]; port != "" {
		isTLSOff := slices.Contains([]string{"false", "no", "off"}, strings.ToLower(config.text("client-protocol-tls")))
		values = values.with("redis", block{
			{"enabled", "true"},
			{"port", port},
			{"tls", strconv.FormatBool(!isTLSOff)},
			{"usersSecret", name + "-users"},
		})
	}

	config = config.without("namespaces", "seeds", "data-dir", "client-protocol-tls")
	values = values.with("config", append(block{{"cluster-name", d.state.ClusterName}}, config...))
	header := fmt.Sprintf(helmHeader, name)
	if d.plan.cluster.Witnesses > 0 {
		header += "# The plan also needs a witness, which the chart does not deploy.\n"
	}
	return header + values.with("namespaces", namespaces).String()
}

// helmNamespaces returns the chart's values "namespaces" and "devices".
func (d *deployment) helmNamespaces(list []block) (namespaces, devices block) {
	// Helm merges these values with the chart's, which have the namespace "default" in a file. Null removes a key.
	namespaces = block{{"default", nil}}

	// A device belongs to one namespace, so several namespaces get one claim each.
	claims := 1
	if len(d.plan.flashNamespaces()) == 1 {
		claims = max(d.plan.Devices.Count, 1)
	}

	for _, ns := range list {
		name := ns.text("name")
		if ns.get("device") != nil {
			size := cmp.Or(d.plan.deviceBytes(name), defaultClaimBytes) / units.Bytes(claims)
			var paths []string
			for range claims {
				device := fmt.Sprint("flash", len(devices))
				devices = devices.with(device, block{{"size", fmt.Sprintf("%dGi", max(size/gib, 1))}})
				paths = append(paths, "/devices/"+device)
			}
			ns = d.withDevicePaths(ns, paths)
		}
		if name == "default" {
			ns = ns.with("device-size", nil)
		}
		namespaces = namespaces.with(name, ns.without("name"))
	}
	return namespaces, devices
}

// podMemory returns the memory of a pod: the memory limits of its namespaces, and the plan's allowance for the process.
func (d *deployment) podMemory(namespaces []block) units.Bytes {
	planned := totalMemoryLimit(d.plan.podConfig.namespaces())
	allowance := max(planned/8, gib) // for a plan without pods
	if request := d.plan.Pod.MemoryRequestBytes; request > 0 {
		allowance = units.Bytes(request) - planned
	}
	return totalMemoryLimit(namespaces) + allowance
}

// podVolume returns the space that the namespaces need in data-dir: for their logs when the memory is full, and for
// the saved index of those on devices, which is smaller than the pod's memory.
func podVolume(namespaces []block, memory units.Bytes) (size units.Bytes) {
	onDevices := func(ns block) bool { return ns.get("device") != nil }
	if slices.ContainsFunc(namespaces, onDevices) {
		size = memory
	}

	lacksLog := func(ns block) bool { return onDevices(ns) || ns.text("memory-only") == "true" }
	return size + sizing.LogGrowthFactor*totalMemoryLimit(slices.DeleteFunc(slices.Clone(namespaces), lacksLog))
}

func totalMemoryLimit(namespaces []block) (total units.Bytes) {
	for _, ns := range namespaces {
		limit, _ := units.ParseBytes(ns.text("memory-limit")) // the configuration has been validated
		total += limit
	}
	return total
}

var wordPattern = regexp.MustCompile(`[a-z][a-z0-9]*|[0-9]+`)

// kubernetesName returns a name for the Helm release and its Secrets. It must be a DNS label that starts with a letter.
func kubernetesName(clusterName string) string {
	name := strings.Join(wordPattern.FindAllString(strings.ToLower(clusterName), -1), "-")
	if name == "" || name[0] < 'a' {
		name = "headroom-" + name
	}
	return name
}
