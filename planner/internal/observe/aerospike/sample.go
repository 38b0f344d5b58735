package aerospike

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/aerospike"
	"headroom/planner/internal/observe"
	"headroom/planner/model"
	aerostore "headroom/planner/store/aerospike"
	headroomstore "headroom/planner/store/headroom"
)

// maxSampledSets is how many sets are sampled separately, those with the most bytes first.
const maxSampledSets = 16

// aerospikeSet counts the records of a set, or of the rest of a namespace, including all replicas.
type aerospikeSet struct {
	name           string // empty for the records outside the largest sets
	objects, bytes float64
}

// dataBytes returns the bytes of the records in the statistics of a namespace or set.
func (a *aerospikeNamespace) dataBytes(t serverinfo.Table) float64 {
	if a.isHeadroom {
		return t.Sum("record_bytes")
	}
	// Servers before version 7 do not report data_used_bytes.
	return cmp.Or(t.Sum("data_used_bytes"), t.Sum("device_used_bytes", "device_data_bytes", "pmem_used_bytes"))
}

// samplingStrata splits the namespace into its largest sets and the rest.
func (a *aerospikeNamespace) samplingStrata() []aerospikeSet {
	rest, byName := aerospikeSet{objects: a.sumOverNodes("objects")}, map[string]aerospikeSet{}
	for _, node := range a.nodeStats {
		rest.bytes += a.dataBytes(node)
	}
	for _, t := range a.sets {
		if s := byName[t["set"]]; t.Sum("objects") > 0 {
			byName[t["set"]] = aerospikeSet{t["set"], s.objects + t.Sum("objects"), s.bytes + a.dataBytes(t)}
		}
	}
	list := slices.SortedFunc(maps.Values(byName), func(a, b aerospikeSet) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.name, b.name))
	})
	list = list[:min(len(list), maxSampledSets)]
	for _, s := range list {
		rest.objects -= s.objects
		rest.bytes -= s.bytes
	}
	if rest.objects > 0 {
		list = append(list, rest)
	}
	return list
}

// sampleSets samples each large set separately, and adjusts each sample to match the size that the servers report for the set.
func (a *aerospikeNamespace) sampleSets(ctx context.Context, ns *observe.Namespace) {
	strata := a.samplingStrata()
	objects := 0.0
	for _, set := range strata {
		objects += set.objects
	}
	masterShare := ns.Records.Value / objects // the sets' counts include the replicas

	compressedShare := 1.0
	if r := a.nodeStats[0].Number("data_compression_ratio"); r > 0 && r < 1 {
		compressedShare = r
		ns.Note("The servers compress to %.0f %%. Sizes are before compression.", 100*r)
	}

	var all observe.Sample
	var values observe.ValueSample
	scanned, reported := 0, 0.0
	timePerSet := observe.MaxSamplingTime / time.Duration(min(len(strata), 4))
	for _, set := range strata {
		var remarks observe.Remarks
		sample, complete, err := observe.SamplePartitions(ctx, set.objects*masterShare, timePerSet,
			a.newScanner(set, strata, ns.Flash, &values))
		if err != nil {
			remarks.Warn("Some records could not be read: %v.", err)
		}
		scanned += len(sample)
		if len(sample) == 0 {
			sample = observe.Sample{{Weight: 1, StoredBytes: aerospikeHeaderBytes, TTL: observe.UnknownTTL, SizeUnknown: true}}
		}
		sample.ScaleTo(set.objects * masterShare)

		total := observe.ServerTotal{Bytes: set.bytes * masterShare / compressedShare, Name: "data_used_bytes"}
		if !a.isHeadroom {
			total.SlackBytes = sample.WeightedSum(numericSlack)
		}
		reported += total.Bytes
		if compressedShare < 1 { // the ratio is a moving average over all sets
			total.SlackBytes = total.Bytes / 2
		}
		if a.isHeadroom && !total.AgreesWith(sample.StoredBytes()) { // the nodes may compress, and the sizes then include that
			values = observe.ValueSample{}
		}
		sample = sample.Reconcile(total, complete, &remarks)
		values.EndGroup(sample.WeightedSum((*observe.SampledRecord).BodyBytes))
		all = append(all, sample...)

		label := "Other records: "
		if set.name != "" {
			label = fmt.Sprintf("Set %q: ", set.name)
		} else if len(strata) == 1 {
			label = ""
		}
		for _, text := range remarks.Notes {
			ns.Note("%s%s", label, text)
		}
		for _, text := range remarks.Warnings {
			ns.Warn("%s%s", label, text)
		}
	}

	all.SetSizesAndTTL(ns, fmt.Sprintf("%d records of random partitions, weighted by set", scanned))
	ns.SetCompressionRatio(&values)
	a.setSizeFactor(ns, reported)
}

// newScanner returns a function that samples the records of one stratum, and adds their bodies to values. The stratum
// without a name scans the whole namespace, so it skips the records of the sets that are sampled separately.
func (a *aerospikeNamespace) newScanner(set aerospikeSet, strata []aerospikeSet, flash bool,
	values *observe.ValueSample) observe.PartitionScanner {
	return func(ctx context.Context, first, n, limit int) (s observe.Sample, err error) {
		records, err := a.cluster.Sample(ctx, aerospike.SampleRequest{Set: set.name, FirstPartition: first, Partitions: n, Limit: limit})
		for i := range records {
			r := &records[i]
			isOwnStratum := func(other aerospikeSet) bool { return other.name == r.Set && other.name != "" }
			if r.Set == set.name || !slices.ContainsFunc(strata, isOwnStratum) {
				s = append(s, a.toItem(r, flash))
				if !values.GroupFull() && len(r.Contents) > 0 {
					values.Add(observe.RecordBody(r.Set, r.Key, r.Contents...), s[len(s)-1].BodyBytes())
				}
			}
		}
		return s, err
	}
}

// aerospikeHeaderBytes is the size of a stored record without set, key, TTL and bins, from version 7 on.
const aerospikeHeaderBytes = 40

// storedBytes returns the size of a record by the formula with which its store is planned. expiring is the share of
// such records that have a TTL.
func (a *aerospikeNamespace) storedBytes(r model.RecordShape, expiring float64, flash bool) float64 {
	if a.isHeadroom {
		return observe.HeadroomBytes(headroomstore.New("").RecordSize(r, expiring).Body, flash)
	}
	return aerostore.New("").RecordSize(r, expiring).Memory
}

// setSizeFactor records the ratio of the bytes that the servers report to the bytes that the store's formula predicts.
func (a *aerospikeNamespace) setSizeFactor(ns *observe.Namespace, reported float64) {
	const maxError = 0.03 // a smaller relative difference needs no correction
	planned := 0.0
	for _, size := range ns.Sizes {
		r := model.RecordShape{ValueBytes: int(size.Bytes), Bins: int(ns.Bins.Value), BinNameBytes: int(ns.BinNameBytes.Value),
			SetNameBytes: int(ns.SetBytes.Value), KeyBytes: int(ns.KeyBytes.Value)}
		planned += ns.Records.Value * size.Share * a.storedBytes(r, ns.ExpiringShare, ns.Flash)
	}
	if planned > 0 && math.Abs(reported/planned-1) > maxError {
		ns.Costs.SizeFactor = reported / planned
	}
}

func (a *aerospikeNamespace) toItem(r *aerospike.SampledRecord, flash bool) observe.SampledRecord {
	it := observe.SampledRecord{
		Weight:       1,
		NumBins:      float64(len(r.Bins)),
		SetNameBytes: float64(len(r.Set)),
		KeyBytes:     float64(r.KeyBytes),
		TTL:          r.TTL.Seconds(),
	}
	var kinds []string
	for _, b := range r.Bins {
		it.BinNameBytes += float64(b.NameBytes)
		it.ValueBytes += float64(b.ValueBytes)
		kinds = append(kinds, b.Type)
	}
	// The formula assumes names of one byte, so the rest of the names counts as value.
	shape := model.RecordShape{ValueBytes: int(it.ValueBytes + it.BinNameBytes - it.NumBins),
		Bins: len(r.Bins), SetNameBytes: len(r.Set), KeyBytes: r.KeyBytes}
	expiringShare := min(it.TTL, 1)
	it.Kind = observe.BinTypesOf(kinds)
	it.StoredBytes = a.storedBytes(shape, expiringShare, flash)
	return it
}

// numericTypes matches the types of bins that are stored in fewer bytes than a string of their length.
var numericTypes = regexp.MustCompile(`int|float|bool`)

// numericSlack returns the bytes by which the formula may overstate a record, because it sizes every bin as a string.
func numericSlack(it *observe.SampledRecord) float64 {
	const perBin, rounding = 10, 16
	if !numericTypes.MatchString(it.Kind) {
		return 0
	}
	return perBin*it.NumBins + rounding
}
