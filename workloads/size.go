package workloads

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/workloads/units"
)

// Size is the distribution of value sizes. It is written as text:
//
//	1KiB                                              fixed
//	uniform(100B..1KiB)                               every size from … to … alike
//	log-normal(median=1KiB,sigma=0.8,min=64B,max=64KiB)   min and max may be left out
//	histogram(100B:60,1KiB:30,10KiB:10)               size:weight
//
// A size is a pure function of a number (see Sample), so a value's key and sequence number determine its size.
type Size struct {
	Kind     string // fixed, uniform, log-normal or histogram
	Min, Max units.Bytes
	Median   units.Bytes  // log-normal
	Sigma    float64      // for log-normal: the standard deviation of the natural logarithm
	Bars     []SizeBucket // histogram, ascending by size
}

// SizeBucket is one size of a histogram; weights are relative.
type SizeBucket struct {
	Size   units.Bytes
	Weight float64
}

// The kinds of Size.
const (
	sizeFixed     = "fixed"
	sizeUniform   = "uniform"
	sizeLogNormal = "log-normal"
	sizeHistogram = "histogram"
)

const (
	maxHistogramBuckets = 256
	maxSigma            = 5
	// A log-normal without bounds is truncated at four standard deviations, which affects one value in 30,000.
	logNormalCutoffSigmas = 4
)

// FixedSize is the distribution in which every value has size b.
func FixedSize(b units.Bytes) Size { return Size{Kind: sizeFixed, Min: b, Max: b} }

// ParseSize reads the text form.
func ParseSize(s string) (Size, error) {
	name, args, hasArgs := strings.Cut(strings.TrimSpace(s), "(")
	if !hasArgs {
		b, err := units.ParseBytes(s)
		if err != nil {
			return Size{}, fmt.Errorf("%w, or uniform(…), log-normal(…) or histogram(…)", err)
		}
		return FixedSize(b), nil
	}

	args, ok := strings.CutSuffix(args, ")")
	if !ok {
		return Size{}, fmt.Errorf("%q: no closing bracket", s)
	}
	switch name {
	case sizeUniform:
		return parseUniform(args)
	case sizeLogNormal:
		return parseLogNormal(args)
	case sizeHistogram:
		return parseHistogram(args)
	}

	known := []string{sizeUniform, sizeLogNormal, sizeHistogram}
	return Size{}, fmt.Errorf("unknown size distribution %q: want a size such as 1KiB, or one of %s%s", name,
		strings.Join(known, ", "), didYouMean(name, known))
}

func parseUniform(args string) (v Size, err error) {
	v.Kind = sizeUniform
	from, to, ok := strings.Cut(args, "..")
	if !ok {
		return v, fmt.Errorf("uniform(%s): want uniform(100B..1KiB)", args)
	}
	if v.Min, err = units.ParseBytes(from); err == nil {
		v.Max, err = units.ParseBytes(to)
	}
	return v, err
}

func parseLogNormal(args string) (v Size, err error) {
	v = Size{Kind: sizeLogNormal, Sigma: 1, Min: 1}
	for part := range strings.SplitSeq(args, ",") {
		name, text, _ := strings.Cut(strings.TrimSpace(part), "=")
		switch name {
		case "median":
			v.Median, err = units.ParseBytes(text)
		case "min":
			v.Min, err = units.ParseBytes(text)
		case "max":
			v.Max, err = units.ParseBytes(text)
		case "sigma":
			v.Sigma, err = units.ParseNumber(text)
		default:
			err = fmt.Errorf("%q: want log-normal(median=1KiB,sigma=0.8), min= and max= if wanted", part)
		}
		if err != nil {
			return v, err
		}
	}

	if v.Max == 0 {
		cutoff := float64(v.Median) * math.Exp(logNormalCutoffSigmas*v.Sigma)

		// The rare values of the tail must not exceed the default limit of memcached and Aerospike.
		limit := 1<<20 - 1024.0
		if float64(v.Median) > limit {
			limit = MaxValueSize
		}
		v.Max = units.Bytes(min(math.Ceil(cutoff), limit))
	}
	return v, nil
}

func parseHistogram(args string) (v Size, err error) {
	v.Kind = sizeHistogram
	for part := range strings.SplitSeq(args, ",") {
		size, weight, ok := strings.Cut(strings.TrimSpace(part), ":")
		var b SizeBucket
		if b.Weight, err = parsePercent(weight); err != nil || !ok {
			return v, fmt.Errorf("%q: want histogram(SIZE:WEIGHT,…)", part)
		}
		if b.Size, err = units.ParseBytes(size); err != nil {
			return v, err
		}
		v.Bars = append(v.Bars, b)
	}

	slices.SortStableFunc(v.Bars, func(a, b SizeBucket) int { return int(a.Size - b.Size) })
	v.Min = v.Bars[0].Size
	v.Max = v.Bars[len(v.Bars)-1].Size
	return v, nil
}

// Validate returns an error if the distribution is unusable.
func (s *Size) Validate() error {
	if s.Min < 1 || s.Max > MaxValueSize || s.Min > s.Max {
		return fmt.Errorf("%v: sizes from %v to %v, want 1B to %v, ascending", s, s.Min, s.Max, units.Bytes(MaxValueSize))
	}

	switch s.Kind {
	case sizeLogNormal:
		if s.Median < 1 || s.Median > MaxValueSize || !(s.Sigma > 0 && s.Sigma <= maxSigma) {
			return fmt.Errorf("%v: want a median of 1B to %v and a sigma above 0 and at most %d", s, units.Bytes(MaxValueSize), maxSigma)
		}
	case sizeHistogram:
		if len(s.Bars) > maxHistogramBuckets {
			return fmt.Errorf("histogram of %d sizes, want at most %d", len(s.Bars), maxHistogramBuckets)
		}
		for _, b := range s.Bars {
			if !(b.Weight > 0) || math.IsInf(b.Weight, 0) {
				return fmt.Errorf("%v: weight %v of %v, want above zero", s, b.Weight, b.Size)
			}
		}
	}
	return nil
}

// String is the text form; ParseSize reads it back.
func (s Size) String() string {
	switch s.Kind {
	case sizeUniform:
		return fmt.Sprintf("uniform(%v..%v)", s.Min, s.Max)
	case sizeLogNormal:
		return fmt.Sprintf("log-normal(median=%v,sigma=%s,min=%v,max=%v)", s.Median, formatNumber(s.Sigma), s.Min, s.Max)
	case sizeHistogram:
		var parts []string
		for _, b := range s.Bars {
			parts = append(parts, b.Size.String()+":"+formatNumber(b.Weight))
		}
		return "histogram(" + strings.Join(parts, ",") + ")"
	}
	return s.Min.String()
}

// Sample maps u to a size. The sizes follow the distribution if u is uniform over all 64-bit numbers. It costs 1 ns
// when fixed, up to 60 ns for a log-normal.
func (s *Size) Sample(u uint64) int {
	switch s.Kind {
	case sizeUniform:
		return int(s.Min) + int(u%uint64(s.Max-s.Min+1)) // the modulo bias is at most 2^-44, because Max is below 2^20
	case sizeLogNormal:
		z := math.Sqrt2 * math.Erfinv(2*toUnitInterval(u)-1) // a standard normal number
		size := math.Round(float64(s.Median) * math.Exp(s.Sigma*z))
		return int(min(max(size, float64(s.Min)), float64(s.Max)))
	case sizeHistogram:
		left := toUnitInterval(u) * s.totalWeight()
		for _, b := range s.Bars {
			left -= b.Weight
			if left < 0 {
				return int(b.Size)
			}
		}
	}
	return int(s.Max)
}

// toUnitInterval maps u to the open interval (0, 1). It uses the top 53 bits of u, which is the precision of a float64.
func toUnitInterval(u uint64) float64 { return (float64(u>>11) + 0.5) / (1 << 53) }

func (s *Size) totalWeight() (sum float64) {
	for _, b := range s.Bars {
		sum += b.Weight
	}
	return sum
}

// Mean returns the average size in bytes. For a log-normal distribution, it is accurate to 0.1 %.
func (s *Size) Mean() float64 {
	switch s.Kind {
	case sizeUniform:
		return float64(s.Min+s.Max) / 2
	case sizeHistogram:
		sum := 0.0
		for _, b := range s.Bars {
			sum += b.Weight * float64(b.Size)
		}
		return sum / s.totalWeight()
	case sizeLogNormal:
		const steps = 1 << 14
		sum := 0.0
		for _, size := range s.Quantiles(steps) {
			sum += float64(size)
		}
		return sum / steps
	}
	return float64(s.Max)
}

// Quantiles returns n equally likely sizes in ascending order.
func (s *Size) Quantiles(n int) []int {
	list := make([]int, n)
	for i := range list {
		p := (float64(i) + 0.5) / float64(n)
		list[i] = s.Sample(uint64(p*(1<<53)) << 11) // the inverse of toUnitInterval

		if s.Kind == sizeUniform { // Sample takes a remainder for this kind, so its results do not ascend with p
			list[i] = int(s.Min) + int(p*float64(s.Max-s.Min+1))
		}
	}
	return list
}
