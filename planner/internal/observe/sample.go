package observe

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/node/record"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

const (
	// maxSizeClasses bounds the classes of the size distribution in the requirements.
	maxSizeClasses = 12
	// maxPieceBytes is the largest piece of a value that is split because it exceeds the record limit.
	maxPieceBytes = 512 << 10
	// framingBytes is kept free in a record for its framing.
	framingBytes = 1024
	// allExpireShare is the share of expiring records at which all records are assumed to expire.
	allExpireShare = 0.99
)

// Special values of SampledRecord.TTL.
const (
	NeverExpires = 0
	UnknownTTL   = -1
)

// SampledRecord is a sampled record. Sizes are in bytes.
type SampledRecord struct {
	Weight       float64 // the number of records that the item represents
	ValueBytes   float64 // the total size of all bins' values
	StoredBytes  float64 // the bytes that the record adds to the server's total
	NumBins      float64 // the number of bins; zero if unknown
	BinNameBytes float64 // the total length of all bins' names
	Fields       float64 // the number of fields of a Redis hash
	SetNameBytes float64
	KeyBytes     float64
	TTL          float64 // seconds left, NeverExpires or UnknownTTL
	Kind         string  // the server's name of its type, if records have one
	// SizeUnknown means that ValueBytes and StoredBytes could not be measured.
	SizeUnknown bool
}

// ExceedsRedisRecord reports whether a Redis key is too large for a Headroom node, which stores two lengths with each
// field of a hash.
func (r *SampledRecord) ExceedsRedisRecord() bool {
	return r.KeyBytes+r.BinNameBytes+r.ValueBytes+2*r.Fields > record.MaxSize-framingBytes
}

// Sample is a weighted sample of records.
type Sample []SampledRecord

// WeightedSum returns the total of f over all records that the sample represents.
func (s Sample) WeightedSum(f func(*SampledRecord) float64) (total float64) {
	for i := range s {
		total += s[i].Weight * f(&s[i])
	}
	return total
}

// Records returns the number of records that the sample represents.
func (s Sample) Records() float64 { return s.WeightedSum(func(*SampledRecord) float64 { return 1 }) }

// StoredBytes returns the bytes that those records add to the server's total.
func (s Sample) StoredBytes() float64 {
	return s.WeightedSum(func(it *SampledRecord) float64 { return it.StoredBytes })
}

// ValueBytes returns the bytes of their values.
func (s Sample) ValueBytes() float64 {
	return s.WeightedSum(func(it *SampledRecord) float64 { return it.ValueBytes })
}

// ScaleTo scales the weights so that the sample represents n records.
func (s Sample) ScaleTo(n float64) {
	factor := n / s.Records()
	for i := range s {
		s[i].Weight *= factor
	}
}

// Filter returns a copy of the items for which keep is true.
func (s Sample) Filter(keep func(*SampledRecord) bool) Sample {
	return slices.DeleteFunc(slices.Clone(s), func(it SampledRecord) bool { return !keep(&it) })
}

// SetSizesAndTTL sets the sizes and the TTL of a namespace. from says how the sample was taken.
func (s Sample) SetSizesAndTTL(to *Namespace, from string) {
	s.setRecordShape(to)
	s.setTTL(to)
	s.describeDataTypes(to)
	sized := s.Filter(func(it *SampledRecord) bool { return !it.SizeUnknown && it.Weight > 0 })
	if len(sized) == 0 {
		to.Warn("The size of the values is not measured. Set value-size: the plan assumes 100 bytes otherwise.")
		return
	}
	sized.ScaleTo(to.Records.Value)
	sized = sized.splitLargeValues(to)
	to.Sizes = sized.sizeClasses()
	to.SizesSource = fmt.Sprintf("%s: %.0f bytes on average, %s in all", from, sized.ValueBytes()/sized.Records(), display.Bytes(sized.ValueBytes()))
}

func (s Sample) setRecordShape(to *Namespace) {
	known := s.Filter(func(it *SampledRecord) bool { return it.NumBins > 0 })
	if len(known) == 0 {
		to.Warn("Key size and bins are not measured. The plan assumes one bin and no stored key.")
		return
	}
	mean := func(f func(*SampledRecord) float64) float64 { return known.WeightedSum(f) / known.Records() }
	bins := mean(func(it *SampledRecord) float64 { return it.NumBins })
	to.Bins = SourcedValue{math.Round(bins), "mean of the sample"}
	nameBytes := mean(func(it *SampledRecord) float64 { return it.BinNameBytes }) / to.Bins.Value
	to.BinNameBytes = SourcedValue{math.Round(min(nameBytes, record.MaxBinName)), "mean of the sample"}
	to.SetBytes = SourcedValue{math.Round(mean(func(it *SampledRecord) float64 { return it.SetNameBytes })), "mean of the sample"}
	keyBytes := mean(func(it *SampledRecord) float64 { return it.KeyBytes })
	to.KeyBytes = SourcedValue{math.Round(min(keyBytes, maxPieceBytes/2)), "mean of the sample; 0 if keys need not be stored"}
	if to.Bins.Value > record.MaxBins {
		to.Note("Records have %.0f bins on average. Headroom allows %d.", bins, record.MaxBins)
		to.Bins.Value = record.MaxBins
	}
}

func (s Sample) setTTL(to *Namespace) {
	known := s.Filter(func(it *SampledRecord) bool { return it.TTL != UnknownTTL })
	expiring := s.Filter(func(it *SampledRecord) bool { return it.TTL > 0 })
	if len(known) == 0 {
		to.Warn("TTLs are not measured.")
	}
	if len(expiring) == 0 {
		return
	}

	// The median is weighted by the records that each sampled one stands for.
	slices.SortFunc(expiring, func(a, b SampledRecord) int { return cmp.Compare(a.TTL, b.TTL) })
	longest := expiring[len(expiring)-1].TTL
	half := expiring.Records() / 2
	median := 0.0
	for _, it := range expiring {
		median = it.TTL
		half -= it.Weight
		if half <= 0 {
			break
		}
	}

	const maxTTL = 99 * 365 * 24 * 3600 // the largest TTL that requirements accept
	share := expiring.Records() / known.Records()
	to.longestTTL = longest
	to.typicalTTL = min(longest, 2*median) // a record has half of its TTL left on average
	to.ExpiringShare = min(share, 1)
	if share >= allExpireShare {
		to.TTL = SourcedValue{min(longest, maxTTL), "the longest that a sampled record had left"}
	}

	seconds := func(v float64) time.Duration { return time.Duration(math.Ceil(min(v, maxTTL))) * time.Second }
	to.Note("%.3g %% of the records expire: half of them within %v, all within %v.", 100*share, seconds(median), seconds(longest))
}

func (s Sample) describeDataTypes(to *Namespace) {
	shares, all := map[string]float64{}, s.Records()
	for _, it := range s {
		if it.Kind != "" {
			shares[it.Kind] += it.Weight / all
		}
	}
	var list []string
	for _, kind := range slices.Sorted(maps.Keys(shares)) {
		list = append(list, fmt.Sprintf("%s %s %%", kind, requirements.FormatSignificant(100*shares[kind], 3)))
	}
	if len(list) > 0 {
		to.Note("Value types, by share of the records: %s.", strings.Join(list, ", "))
	}
}

// splitLargeValues replaces each value that no Headroom record can hold by several pieces, and adds
// those to the number of records. The total bytes stay the same. If the server keeps such a value in
// chunks, the pieces are those chunks, so that they take as much memory as the value does.
func (s Sample) splitLargeValues(to *Namespace) Sample {
	limit := record.MaxSize - framingBytes - to.Bins.Value*(to.BinNameBytes.Value+4) - to.KeyBytes.Value - to.SetBytes.Value
	var large, bytes, pieces float64
	for i := range s {
		it := s[i]
		if it.ValueBytes <= limit {
			continue
		}
		n := math.Ceil(it.ValueBytes / cmp.Or(to.ChunkBytes, maxPieceBytes))
		large += it.Weight
		bytes += it.Weight * it.ValueBytes
		pieces += it.Weight * n
		if to.ChunkBytes == 0 {
			s[i].Weight, s[i].ValueBytes = it.Weight*n, it.ValueBytes/n
			continue
		}
		s[i].Weight, s[i].ValueBytes = it.Weight*(n-1), to.ChunkBytes
		it.ValueBytes -= (n - 1) * to.ChunkBytes
		s = append(s, it)
	}

	to.HasLargeValues = large > 0
	if to.HasLargeValues {
		to.Records = SourcedValue{to.Records.Value + pieces - large, to.Records.Source + ", with large values split"}
		to.Note("Values larger than Headroom's record limit of 8 MiB: about %.0f, with %s in all. Their bytes are listed as %.0f records.",
			max(large, 1), display.Bytes(bytes), max(pieces, 2))
	}
	return s
}

// sizeClasses groups similar sizes. Each class has the mean of its members, in whole bytes.
func (s Sample) sizeClasses() []requirements.SizeShare {
	var list []requirements.SizeShare // one for each item, with its number of records as the Share
	for _, it := range s {
		list = append(list, requirements.SizeShare{Bytes: max(it.ValueBytes, 1), Share: it.Weight})
	}
	slices.SortFunc(list, func(a, b requirements.SizeShare) int { return cmp.Compare(a.Bytes, b.Bytes) })

	// width is the largest ratio between two sizes of one class. It divides the range of sizes into maxSizeClasses
	// steps on a logarithmic scale, with a margin for rounding. A class spans at least 2 %.
	width := max(math.Pow(list[len(list)-1].Bytes/list[0].Bytes, 1.0/maxSizeClasses)*(1+1e-9), 1.02)

	var out []requirements.SizeShare
	total := s.Records()
	for len(list) > 0 {
		var bytes, records float64
		end := list[0].Bytes * width
		for ; len(list) > 0 && list[0].Bytes <= end; list = list[1:] {
			bytes += list[0].Bytes * list[0].Share
			records += list[0].Share
		}
		c := requirements.SizeShare{Bytes: math.Round(bytes / records), Share: records / total}
		if n := len(out); n > 0 && out[n-1].Bytes == c.Bytes {
			out[n-1].Share += c.Share
		} else {
			out = append(out, c)
		}
	}
	return out
}
