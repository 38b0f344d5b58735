package host

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/workloads/strict"
	"headroom/workloads/units"
	"headroom/workloads/version"
)

// DefaultImage is the container image that `make image` builds and the Helm chart uses.
const DefaultImage = "headroom:" + version.Number

// Kubernetes describes the pods that are the hosts of a benchmark. The nodes are a StatefulSet
// and the generators an indexed Job. The main process of each pod is an agent, which the
// controller reaches with kubectl exec.
//
// The Job owns the StatefulSet and is deleted when it ends. The Job ends when its agents lose
// the controller, so Kubernetes itself cleans up after a controller that was killed.
type Kubernetes struct {
	Namespace, Image         string
	Context                  string // the kubectl context; empty means the current one
	Nodes, Generators, Racks int
	Node, Generator          PodOptions
	Tolerations              []string // the keys of the taints that the pods tolerate
	PullSecrets              []string
	StorageClass             string // empty means the default class
	// VolumeBytes is the size of each node's persistent volume. Zero means the size that its device needs.
	VolumeBytes int64
	// PendingTimeout is how long a pod may wait for a machine or a volume.
	PendingTimeout time.Duration

	claimBytes int64 // the size of each volume claim, set by WithVolumes; zero means an emptyDir
}

// PodOptions are the settings that differ between nodes and generators.
type PodOptions struct {
	CPU, Memory string            // request and limit as Kubernetes quantities; empty means no limit
	Selector    map[string]string // the labels that a machine must have to run the pods
}

var (
	dnsLabelPattern = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)
	quantityPattern = regexp.MustCompile(`^[0-9]{1,15}(\.[0-9]{1,3})?(m|[kMGT]|[KMGT]i)?$`)
)

// KubernetesFlags are the command-line flags from which a Kubernetes value is built.
type KubernetesFlags struct {
	Namespace, Image string
	Settings         []string // each KEY=VALUE
}

// Add adds the flags to f.
func (k *KubernetesFlags) Add(f *pflag.FlagSet) {
	f.StringVar(&k.Namespace, "kubernetes", "", "Kubernetes `NAMESPACE` in which kubectl runs the nodes and generators as pods")
	f.StringVar(&k.Image, "image", "", "container `IMAGE` for --kubernetes (default "+DefaultImage+")")
	f.StringArrayVar(&k.Settings, "pods", nil, "`KEY=VALUE` for --kubernetes, such as nodes=5: "+strings.Join(PodKeys(), ", ")+"; repeatable")
}

// PodKeys returns the keys of KubernetesFlags.Settings.
func PodKeys() []string { return slices.Sorted(maps.Keys(new(Kubernetes).setters())) }

// Inventory checks the flags and returns an entry for each pod, or nil without --kubernetes.
func (k *KubernetesFlags) Inventory() (*Inventory, error) {
	if k.Namespace == "" {
		if k.Image != "" || len(k.Settings) > 0 {
			return nil, fmt.Errorf("--image and --pods need --kubernetes")
		}
		return nil, nil
	}
	if !dnsLabelPattern.MatchString(k.Namespace) {
		return nil, fmt.Errorf("--kubernetes %q: want the name of a namespace, such as bench", k.Namespace)
	}

	c := &Kubernetes{Namespace: k.Namespace, Image: cmp.Or(k.Image, DefaultImage), Nodes: 3, Generators: 1, PendingTimeout: time.Minute}
	for _, s := range k.Settings {
		key, value, _ := strings.Cut(s, "=")
		set := c.setters()[key]
		if near := strict.NearestName(key, PodKeys()); set == nil && near != "" {
			return nil, fmt.Errorf("--pods: unknown key %q: did you mean %q?", key, near)
		}
		if set == nil || value == "" {
			return nil, fmt.Errorf("--pods %q: want KEY=VALUE with one of the keys %s", s, strings.Join(PodKeys(), ", "))
		}
		if err := set(value); err != nil {
			return nil, fmt.Errorf("--pods %s: %w", s, err)
		}
	}

	if c.Racks > c.Nodes {
		return nil, fmt.Errorf("--pods zones=%d: want at most one zone for each of the %d nodes", c.Racks, c.Nodes)
	}
	return c.Inventory(), nil
}

func (k *Kubernetes) setters() map[string]func(string) error {
	count := func(n *int) func(string) error {
		return func(s string) (err error) {
			if *n, err = strconv.Atoi(s); err != nil || *n < 1 || *n > maxHosts {
				return fmt.Errorf("want 1 to %d", maxHosts)
			}
			return nil
		}
	}
	amount := func(q *string, example string) func(string) error {
		return func(s string) error {
			*q = s
			if !quantityPattern.MatchString(s) {
				return fmt.Errorf("want a Kubernetes quantity, such as %s", example)
			}
			return nil
		}
	}
	return map[string]func(string) error{
		"nodes": count(&k.Nodes), "generators": count(&k.Generators), "zones": count(&k.Racks),
		"cpu": amount(&k.Node.CPU, "4 or 500m"), "generator-cpu": amount(&k.Generator.CPU, "4 or 500m"),
		"memory": amount(&k.Node.Memory, "8Gi"), "generator-memory": amount(&k.Generator.Memory, "8Gi"),
		"selector": k.Node.addSelector, "generator-selector": k.Generator.addSelector,
		"context":       func(s string) error { k.Context = s; return nil },
		"storage-class": func(s string) error { k.StorageClass = s; return nil },
		"toleration":    func(s string) error { k.Tolerations = append(k.Tolerations, s); return nil },
		"pull-secret":   func(s string) error { k.PullSecrets = append(k.PullSecrets, s); return nil },
		"volume-size": func(s string) error {
			size, err := units.ParseBytes(s)
			k.VolumeBytes = int64(size)
			return err
		},
		"pending-timeout": func(s string) (err error) { k.PendingTimeout, err = units.ParseDuration(s); return err },
	}
}

func (o *PodOptions) addSelector(s string) error {
	label, value, ok := strings.Cut(s, "=")
	if !ok || label == "" {
		return fmt.Errorf("want LABEL=VALUE, such as node.kubernetes.io/instance-type=i4i.xlarge")
	}
	if o.Selector == nil {
		o.Selector = map[string]string{}
	}
	o.Selector[label] = value
	return nil
}

// Inventory returns an entry for each pod. Connect gives the entries their names and addresses.
func (k *Kubernetes) Inventory() *Inventory {
	inv := &Inventory{
		Path:       "Kubernetes namespace " + k.Namespace,
		Kubernetes: k,
		Nodes:      make([]Entry, k.Nodes),
		Generators: make([]Entry, k.Generators),
	}
	for i := range inv.Nodes {
		inv.Nodes[i].Port = 4300
		if k.Racks > 0 {
			inv.Nodes[i].Rack = "rack" + strconv.Itoa(i%k.Racks+1)
		}
	}
	return inv
}

// WithVolumes returns a copy of inv whose node pods have persistent volumes, if inv uses Kubernetes and the nodes need
// devices. Otherwise it returns inv unchanged.
func (inv *Inventory) WithVolumes(needs Needs) *Inventory {
	if inv.Kubernetes == nil || !needs.Devices {
		return inv
	}
	const logsAndMetadata = 512 << 20
	out, k := *inv, *inv.Kubernetes
	// The extra tenth is for the file system.
	k.claimBytes = cmp.Or(k.VolumeBytes, needs.DeviceBytes+needs.DeviceBytes/10+logsAndMetadata)
	out.Kubernetes = &k
	return &out
}
