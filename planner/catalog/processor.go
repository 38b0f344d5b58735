package catalog

import (
	"regexp"
	"slices"
	"strings"
)

// Processor is a generation of server processors.
type Processor struct {
	Name string `json:"name"`
	// Year is when the clouds began to offer the processor. The year orders the generations.
	Year int `json:"year"`
	// Speed is the speed of a core that runs one thread, where 1 is an AMD Milan core.
	Speed  float64 `json:"core_speed,omitempty"`
	Source string  `json:"source"`
	Date   string  `json:"date"`
	// ID holds the numbers that identify the processor, such as "AuthenticAMD-25-1" or "arm-0x41-0xd0c".
	ID string `json:"cpu_id,omitempty"`
	// KernelTimeFactor is a correction factor for CPU time in the OS kernel, applied after scaling by Speed. It is 1 for the
	// median processor. It is derived from the Redis benchmark of Spare Cores.
	KernelTimeFactor float64 `json:"kernel_factor"`

	modelPattern *regexp.Regexp // matches the model names that Linux reports
}

// ReferenceProcessor has speed 1. The default CPU costs are for a core of that speed with a kernel factor of 1.
const ReferenceProcessor = "Milan"

// KernelFactorSource credits the results from which Processor.KernelTimeFactor is derived.
//
// The costs per batch are mostly kernel time, which CoreMark does not exercise. The factors come from commit 804d3c71
// of that source, on one 4-vCPU type of each of 72 families. That data is not shipped. A type's time per batch is
// 16/15 of the difference between its CPU time per SET without pipelining and with a pipeline of 16. A processor's
// factor is the median of that time multiplied by the vCPU's speed, relative to the median processor.
//
// For each of 2,556 pairs of families, the error is the factor between the predicted and the measured ratio of CPU
// time.
//
//	load            kernel factors                                             within 1.3  80th percentile  worst
//	no pipelining   none                                                       48%         1.64             2.75
//	no pipelining   fitted without the two families                            92%         1.19             1.72
//	no pipelining   fitted without any family of the same processor and cloud  70%         1.38             2.25
//	pipeline of 16  none                                                       70%         1.39             3.12
//	pipeline of 16  fitted without the two families                            80%         1.30             2.77
//
// Families of one processor and cloud are nearly alike, so the third row is the stricter test. Kernel time also
// depends on the kernel's version and mitigations, so plans use a wider range than these errors.
const KernelFactorSource = "the Redis benchmark of Spare Cores, github.com/SpareCores/sc-inspector-data (CC BY-SA 4.0)"

// HyperthreadSpeedShare is the throughput of a hardware thread whose sibling is also busy, relative to a thread that has the core
// to itself. Google's CoreMark table gives 0.66 for Skylake and 0.67 for Milan
// (github.com/Cyclenerd/google-cloud-compute-machine-types).
const HyperthreadSpeedShare = 0.66

// referenceScore is the CoreMark score of a core of ReferenceProcessor.
const referenceScore = 21000 / HyperthreadSpeedShare

// processorWithScore returns a processor with the given CoreMark score of a core. Each score is the median per vCPU
// of the EC2 types with that processor, from large to 4xlarge. Where a vCPU is a hyperthread, the caller divides that
// median by HyperthreadSpeedShare to get the score of a core.
func processorWithScore(name, id string, year int, score, kernelFactor float64, models string) Processor {
	return Processor{
		Name:             name,
		ID:               id,
		Year:             year,
		Speed:            score / referenceScore,
		KernelTimeFactor: kernelFactor,
		Source:           "CoreMark on EC2, github.com/vantage-sh/ec2instances.info",
		Date:             "2026-07-06",
		modelPattern:     regexp.MustCompile("(?i)" + models),
	}
}

// xeonPrefix matches the part of a Xeon Scalable's model name before the digit of its generation.
const xeonPrefix = `(Platinum|Gold|Silver) [4-9]`

var processors = []Processor{
	processorWithScore("Broadwell", "GenuineIntel-6-79", 2016, 13500/HyperthreadSpeedShare, 1.15, `E[57]-\d{4}\w? v4`),
	processorWithScore("Skylake", "GenuineIntel-6-85", 2017, 14500/HyperthreadSpeedShare, 1.04, xeonPrefix+`[12]\d\d|Cascade ?Lake`),
	processorWithScore("Ice Lake", "GenuineIntel-6-106", 2021, 17100/HyperthreadSpeedShare, 0.75, xeonPrefix+`3\d\d`),
	processorWithScore("Sapphire Rapids", "GenuineIntel-6-143", 2023, 23400/HyperthreadSpeedShare, 0.75, xeonPrefix+`4\d\d`),
	processorWithScore("Emerald Rapids", "GenuineIntel-6-207", 2024, 22800/HyperthreadSpeedShare, 0.61, xeonPrefix+`5\d\d`),
	processorWithScore("Granite Rapids", "GenuineIntel-6-173", 2025, 23600/HyperthreadSpeedShare, 0.65, `Xeon(\(R\))? 6\d{3}P`),
	processorWithScore("Naples", "AuthenticAMD-23-1", 2018, 13100/HyperthreadSpeedShare, 1.36, `EPYC 7\w\w1`),
	processorWithScore("Rome", "AuthenticAMD-23-49", 2020, 18200/HyperthreadSpeedShare, 1.37, `EPYC 7\w\w2`),
	processorWithScore("Milan", "AuthenticAMD-25-1", 2021, 21000/HyperthreadSpeedShare, 1.59, `EPYC 7\w\w3`),
	processorWithScore("Genoa", "AuthenticAMD-25-17", 2023, 32800, 1.51, `EPYC 9\w\w4`),
	processorWithScore("Turin", "AuthenticAMD-26-2", 2025, 46500, 0.78, `EPYC 9\w\w5`),
	processorWithScore("Graviton2", "arm-0x41-0xd0c", 2020, 19600, 1.02, `Neoverse.N1`),
	processorWithScore("Graviton3", "arm-0x41-0xd40", 2022, 25600, 1.00, `Neoverse.V1`),
	processorWithScore("Graviton4", "arm-0x41-0xd4f", 2024, 30400, 0.82, `Neoverse.V2`),
	{
		Name:             "Axion",
		Year:             2024,
		Speed:            30400 / referenceScore,
		KernelTimeFactor: 0.82,
		Source:           "default estimate: as Graviton4, which also has Neoverse V2 cores",
		Date:             "2026-07-06",
	},
	{
		Name:             "Cobalt 100",
		Year:             2024,
		ID:               "arm-0x41-0xd49",
		Speed:            19600 * 3.4 / 2.5 / referenceScore,
		KernelTimeFactor: 0.89,
		Source:           "default estimate: Graviton2, scaled from 2.5 to 3.4 GHz",
		Date:             "2026-12-28",
		modelPattern:     regexp.MustCompile(`(?i)Neoverse.N2`),
	},
}

// Processors lists the known processors.
func Processors() []Processor { return slices.Clone(processors) }

// FindProcessor returns the processor with the given name, ID or model name, such as "Ice Lake" or
// "Intel(R) Xeon(R) Platinum 8375C CPU @ 2.90GHz". It returns nil if there is none. The caller must
// not modify the result.
func FindProcessor(name string) *Processor {
	if name == "" {
		return nil
	}
	i := slices.IndexFunc(processors, func(p Processor) bool { return p.Name == name || p.ID == name })
	if i >= 0 {
		return &processors[i]
	}
	compact := func(s string) string { return strings.ToLower(strings.ReplaceAll(s, " ", "")) }
	i = slices.IndexFunc(processors, func(p Processor) bool {
		return strings.Contains(compact(name), compact(p.Name)) || p.modelPattern != nil && p.modelPattern.MatchString(name)
	})
	if i < 0 {
		return nil
	}
	return &processors[i]
}

// Hyperthreaded reports whether several vCPUs share a physical core.
func (t *MachineType) Hyperthreaded() bool { return t.Cores > 0 && t.Cores < t.VCPU }

// VCPUShare is the work of one vCPU relative to a physical core. A hyperthreaded core does the work of two hardware
// threads, which its vCPUs share. It counts as having at least two vCPUs.
func (t *MachineType) VCPUShare() float64 {
	if t.Hyperthreaded() {
		return 2 * HyperthreadSpeedShare * min(t.Cores/t.VCPU, 0.5)
	}
	return 1
}

// KnownSpeed reports whether the row states its speed or has a processor with a score.
func (t *MachineType) KnownSpeed() bool {
	return t.StatedVCPUSpeed > 0 || t.processor != nil
}

// VCPUSpeed returns the speed of one vCPU while all are busy, where 1 is a core of
// ReferenceProcessor. A core of unknown speed counts as 1.
func (t *MachineType) VCPUSpeed() float64 {
	switch {
	case t.StatedVCPUSpeed > 0:
		return t.StatedVCPUSpeed
	case t.KnownSpeed():
		return t.processor.Speed * t.VCPUShare()
	}
	return t.VCPUShare()
}

// KernelFactor returns Processor.KernelTimeFactor. For an unknown processor it returns t.KernelTimeFactor, which may be 0.
func (t *MachineType) KernelFactor() float64 {
	if t.processor == nil {
		return t.KernelTimeFactor
	}
	return t.processor.KernelTimeFactor
}

// ProcessorYear returns the year of the type's processor, or 0 if it is unknown.
func (t *MachineType) ProcessorYear() int {
	if t.processor == nil {
		return 0
	}
	return t.processor.Year
}

// SetProcessor sets the processor from its name, ID or model name.
func (t *MachineType) SetProcessor(name string) {
	t.Processor, t.processor = name, FindProcessor(name)
	if t.processor != nil {
		t.Processor = t.processor.Name
	}
}
