package plan

import (
	"math"
	"slices"

	"headroom/planner/planfile"
)

const (
	mib = 1 << 20
	// maxPodsCPUShare is the share of a server's vCPUs that its pods may request. The rest is for the kubelet and other pods.
	maxPodsCPUShare = 0.85
	// minPodCPU is the vCPUs that an idle process gets for its background work.
	minPodCPU = 0.1
	// minShardMemory is the least memory of a process that runs one shard, and minNamespaceMemory the least for each namespace
	// of a process that runs a whole node. The latter is the smallest data-size of Aerospike.
	minShardMemory     = 256 * mib
	minNamespaceMemory = 512 * mib
)

// Pod returns the Kubernetes resources of one process of a feasible candidate. It requests the CPU and the memory with which
// the process stays within the plan's limits in every state, at the required probability.
func (pl *Planner) Pod(c *Candidate) *planfile.Pod {
	k := pl.MedianMachine(c.MachineType)
	cpuUse, memoryUse := pl.plannedUtilization(c)

	// A quarter of the system's reserve is for the overhead of the processes.
	usable := pl.MedianDemand.UsableMemory(&k)
	overhead := (k.RAM - usable) / 4

	pods := 1.0
	threads := k.VCPU
	minMemory := minNamespaceMemory * float64(len(pl.Req.Namespaces))
	if s := pl.Sharding(c); s != nil {
		pods = float64(s.Processes)
		threads = float64(max(s.Threads, 1))
		minMemory = minShardMemory * pods
		overhead *= memoryUse // the demand includes the fixed memory of such a process
	}
	needed := min(max(memoryUse*usable, minMemory), usable)
	cpu := max(cpuUse*threads, minPodCPU)

	// The store configures itself for a server that has only the memory of the pods.
	small := *c
	small.MachineType = new(*c.MachineType)
	small.MachineType.RAMBytes = needed + overhead
	small.MachineType.ReservedMemoryShare = overhead / (needed + overhead)

	request := math.Floor((needed+overhead)/pods/mib) * mib
	return &planfile.Pod{
		PerServer:          int(pods),
		CPU:                min(math.Ceil(100*cpu), math.Floor(100*maxPodsCPUShare*k.VCPU/pods)) / 100,
		MemoryRequestBytes: request,
		Config:             pl.Store.Deploy(pl.StoreCluster(&small)).Config,
		MemoryBytes:        request,
	}
}

// plannedUtilization returns the utilizations that the busiest server stays below in every state, at the required probability.
func (pl *Planner) plannedUtilization(c *Candidate) (cpu, memory float64) {
	var cpus, memories []float64
	var l Loads
	shape := pl.Shapes.Of(c.Layout)
	for i, k := range pl.Machines(c.MachineType, pl.Samples) {
		EvaluateStates(shape, &pl.Samples.Demands[i], &k, &l)
		cpus = append(cpus, l.Highest(planfile.CPU))
		memories = append(memories, max(l.Highest(planfile.Memory), l.Highest(planfile.IndexMemory)))
	}
	slices.Sort(cpus)
	slices.Sort(memories)

	i := int(max(pl.Req.Probability, 0.5) * float64(len(cpus)-1))
	return cpus[i], min(memories[i], 1)
}
