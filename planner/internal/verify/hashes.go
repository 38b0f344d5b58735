package verify

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"headroom/loadgen/target"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads"
)

const (
	// maxTestFields bounds the fields of all records of a test, and so the time to load them.
	maxTestFields = 1_000_000
	// maxHashBytes bounds the data of a test with collections.
	maxHashBytes = 64 << 20
	// minHashShare is the share of a namespace's keys that must be hashes for a test with hashes to represent it.
	minHashShare = 0.9
)

// hashShape describes the records of a test that are hashes, or have several bins.
type hashShape struct {
	numFields int // zero for plain values
	// fieldReadShare and fieldWriteShare are the shares of the reads and of the writes that access only one field.
	fieldReadShare, fieldWriteShare float64
}

// fieldNameBytes returns the length of most of the generator's field names.
func (h hashShape) fieldNameBytes() int { return len(target.FieldPrefix + strconv.Itoa(h.numFields/2)) }

// describe returns a phrase about the record shape, to append to the description of a measurement.
func (h hashShape) describe() string {
	if h.numFields == 0 {
		return ""
	}
	return fmt.Sprintf(", with %d fields per record", h.numFields)
}

// hasCollections reports whether the store supports collections, whose fields it updates in place. Plans for such a
// store use the observed command sizes.
func (v *verifier) hasCollections() bool { return v.store.Traits().API.Collections }

// fieldCount returns the number of fields per record of a namespace, or zero if the tests use plain values for it.
func (v *verifier) fieldCount(n *requirements.Namespace) int {
	fields, o := int(math.Round(n.Bins.P50)), &n.Observed
	switch {
	case fields > workloads.MaxFields:
		return 0
	case v.hasCollections() && o.CollectionShare > 0:
		if o.HashShare < max(minHashShare, o.CollectionShare) {
			return 0
		}
	case fields < 2:
		return 0
	}
	return fields
}

// isCollection reports whether a namespace has keys that are not strings. The mean number of bins is rounded, so 1.5
// counts as several bins.
func isCollection(n *requirements.Namespace) bool {
	return n.Observed.CollectionShare > 0 || n.Bins.P50 >= 1.5
}

// untestedPart names the part of the planned workload that the test of a resource left out, or returns "".
func (v *verifier) untestedPart(resource string) string {
	switch {
	case resource == resourceCPU && v.Plan.Requirements.Application.Uses(requirements.Scripts):
		return "the application's scripts"
	case resource == resourceTraffic && store.UsesRedisGateway(v.store, v.Plan.Requirements):
		return "the Redis clients"
	case v.hasUntestedCollections(resource):
		return "some of the collections"
	}
	return ""
}

// hasUntestedCollections reports whether the plan has collections that were missing when the resource
// was tested. A test loads the records of only one namespace.
func (v *verifier) hasUntestedCollections(resource string) bool {
	tested := v.busiestNamespace()
	valueBytes := meanValueBytes(tested)
	if resource == resourceMemory {
		n, key := v.dominantKeyShape()
		tested, valueBytes = n, float64(key.ValueBytes)
	} else if resource != resourceCPU {
		return false
	}

	if c := v.collectionsOf(tested, valueBytes); c != nil {
		leftOut := func(n requirements.Namespace) bool { return v.omitsCollectionKind(c, &n) }
		return (resource == resourceMemory && c.isTruncated) || slices.ContainsFunc(v.Plan.Requirements.Namespaces, leftOut)
	}

	// Without command templates, a test can represent only hashes, as records with fields.
	return v.hasCollections() && slices.ContainsFunc(v.Plan.Requirements.Namespaces, func(n requirements.Namespace) bool {
		return isCollection(&n) && (v.fieldCount(&n) == 0 || v.fieldCount(tested) == 0)
	})
}

func (v *verifier) busiestNamespace() (busiest *requirements.Namespace) {
	highest := -1.0
	for i := range v.Plan.Requirements.Namespaces {
		n := &v.Plan.Requirements.Namespaces[i]
		if rate := n.PeakFactor.P50 * (n.Reads.P50 + n.WriteRate()); rate > highest {
			busiest, highest = n, rate
		}
	}
	return busiest
}

func meanValueBytes(n *requirements.Namespace) (mean float64) {
	for _, s := range n.Sizes(plan.P50) {
		mean += s.Share * s.Bytes
	}
	return mean
}

// busiestRecordShape returns the shape of the records and operations of the busiest namespace. If the observe command has
// measured the bytes per command, those sizes show how many commands use a single field.
func (v *verifier) busiestRecordShape() hashShape {
	n := v.busiestNamespace()
	h := hashShape{numFields: v.fieldCount(n)}
	if h.numFields == 0 {
		return h
	}
	if writes := n.WriteRate(); writes > 0 {
		h.fieldWriteShare = n.Updates.P50 / writes
	}

	// The mean bytes of a command lie between those of one field and those of the whole record.
	whole := meanValueBytes(n) + float64(v.fieldOverheadBytes(h.numFields, int(n.BinNameBytes.P50+0.5)))
	oneField := whole / float64(h.numFields)
	singleShare := func(bytes float64) float64 { return min(max((whole-bytes)/(whole-oneField), 0), 1) }
	if o := &n.Observed; v.hasCollections() && h.numFields > 1 {
		if o.ReadBytes > 0 {
			h.fieldReadShare = singleShare(o.ReadBytes)
		}
		if o.WriteBytes > 0 {
			h.fieldWriteShare = singleShare(o.WriteBytes - float64(n.KeyBytes(plan.P50)))
		}
	}
	return h
}

// loadTestShape returns the record shape of the load test, which is that of the busiest namespace. For a store without
// collections, a plan counts a partial update as a read plus a write, so the test writes only whole records.
func (v *verifier) loadTestShape() hashShape {
	h := v.busiestRecordShape()
	if !v.hasCollections() {
		h.fieldWriteShare = 0
	}
	return h
}

// failureTestShape returns the record shape of the failure test, based on the busiest namespace. If the fields would be too small
// for the audit, their number is reduced, but not below two. At least half of the writes update a single field.
func (v *verifier) failureTestShape(d dataset) hashShape {
	h := v.busiestRecordShape()
	h.numFields = min(h.numFields, max(d.valueBytes/(minValueBytes+workloads.FieldOverhead), 2))
	h.fieldWriteShare = max(h.fieldWriteShare, 0.5)
	return h
}

// splitIntoFields returns d with its records divided into fields. The records keep their encoded size. If the store has
// collections, the records instead get the mean size of the busiest namespace's values. minField is the smallest size
// of a field's value in bytes.
func (v *verifier) splitIntoFields(d dataset, h hashShape, minField int) dataset {
	if h.numFields == 0 {
		return d
	}

	d.hashShape = h
	d.records = max(min(d.records, int64(maxTestFields/h.numFields)), minRecords)
	clamp := func(value int) int {
		return min(max(value, h.numFields*minField), workloads.MaxValueSize-h.numFields*workloads.FieldOverhead)
	}

	if v.hasCollections() {
		d.valueBytes = clamp(int(meanValueBytes(v.busiestNamespace())))
		d.bodyBytes = d.valueBytes + v.fieldOverheadBytes(h.numFields, h.fieldNameBytes())
		d.records = max(min(d.records, maxHashBytes/int64(d.bodyBytes)), minRecords)
		return d
	}

	// The encoding of the fields takes its bytes from the value.
	body := func(value int) int {
		// BodyBytes cannot fail, because clamp bounds the value.
		n, _ := model.RecordShape{ValueBytes: value, Bins: h.numFields, BinNameBytes: h.fieldNameBytes()}.BodyBytes()
		return n
	}
	encodingBytes := body(clamp(d.valueBytes)) - clamp(d.valueBytes)
	d.valueBytes = clamp(d.bodyBytes - encodingBytes)
	d.bodyBytes = body(d.valueBytes)
	return d
}

// hashMemoryFinding evaluates the memory of the test's synthetic collections, for a plan that uses the memory observed
// with real ones. If the two differ, the finding is NotChecked, because the observed value is more accurate.
func (v *verifier) hashMemoryFinding(c measuredCost, observed float64) finding {
	c.planned = cmp.Or(v.evaluator.Model.MemoryFactor, 1) * observed
	if ratio := c.ratio(); max(ratio, 1/ratio) > c.tolerance {
		f := finding{resource: c.resource, name: c.name, runDir: c.runDir, deterministic: true, text: c.describe()}
		f.markNotChecked("the test's collections do not reproduce the observed ones, whose memory the plan uses")
		return f
	}
	return v.evaluateCost(c)
}

// bytesPerOp returns the mean bytes of a record that an operation carries, if the given share of
// the operations uses one field.
func (d dataset) bytesPerOp(singleShare float64) float64 {
	return float64(d.bodyBytes) * (1 - singleShare + singleShare/float64(max(d.numFields, 1)))
}

// operationMix returns the shares of the operations in percent.
func (h hashShape) operationMix(readShare float64) (mix [workloads.NumOps]float64) {
	reads, writes := 100*readShare, 100-100*readShare
	mix[workloads.Get], mix[workloads.GetField] = reads*(1-h.fieldReadShare), reads*h.fieldReadShare
	mix[workloads.Put], mix[workloads.Update] = writes*(1-h.fieldWriteShare), writes*h.fieldWriteShare
	return mix
}

func (h hashShape) mostFrequentOps() (read, write workloads.Op) {
	read, write = workloads.Get, workloads.Put
	if h.fieldReadShare > 0.5 {
		read = workloads.GetField
	}
	if h.fieldWriteShare > 0.5 {
		write = workloads.Update
	}
	return read, write
}

// fieldOverheadBytes returns the bytes that the names and headers of its fields add to a record as it is sent.
func (v *verifier) fieldOverheadBytes(fields, nameBytes int) int {
	return v.store.RecordSize(model.RecordShape{Bins: fields, BinNameBytes: nameBytes}, 0).Body
}
