package model

import "math"

// Defragmentation of a log-structured device under uniform overwrite. A
// block whose live share falls below the low-water mark m is read, and what
// lives in it is written again.

// WriteAmplification is the bytes written to the device per byte of user
// data, for a low-water mark 0 <= m < 1.
func WriteAmplification(m float64) float64 { return 1 / (1 - m) }

// MaxFill is the largest live share of the device at which blocks below the
// low-water mark m turn up as fast as they are needed.
func MaxFill(m float64) float64 {
	if m <= 0 {
		return 0
	}
	return (1 - m) / math.Log(1/m)
}

// FillReserve is the part of MaxFill that a plan uses. The rest is for keys
// that are not overwritten uniformly.
const FillReserve = 0.9

// Low-water marks that a plan may choose: below a fifth blocks are hardly
// ever worth it, above seven tenths each byte is written more than three
// times.
const (
	MarkLeast = 0.20
	MarkMost  = 0.70
)

// LowWaterMark returns the smallest mark with which a device of the given
// live fill keeps up, within FillReserve; ok is false if none does, and then
// the mark is MarkMost.
func LowWaterMark(fill float64) (mark float64, ok bool) {
	if fill <= leastFill {
		return MarkLeast, true
	}
	if fill > mostFill {
		return MarkMost, false
	}
	// The result is that of a bisection. An estimate of the root decides its steps without a
	// logarithm, unless it is too close to tell.
	const tooClose = 1e-12
	root, low, high := markAt(fill/FillReserve), MarkLeast, MarkMost
	for range 30 {
		mid := (low + high) / 2
		if mid < root-tooClose || mid < root+tooClose && FillReserve*MaxFill(mid) < fill {
			low = mid
		} else {
			high = mid
		}
	}
	return high, true
}

// The fills that a plan allows at MarkLeast and at MarkMost.
var leastFill, mostFill = FillReserve * MaxFill(MarkLeast), FillReserve * MaxFill(MarkMost)

// MostFill returns the largest live share of a device that a plan allows.
func MostFill() float64 { return mostFill }

// markAt inverts MaxFill between MarkLeast and MarkMost, by Newton's method. MaxFill is the
// logarithmic mean of m and 1, which is close to (2*sqrt(m) + (1+m)/2) / 3.
func markAt(fill float64) float64 {
	m := math.Sqrt(3+6*fill) - 2
	m *= m
	for range 3 {
		m -= m * (1 - m + fill*math.Log(m)) / (fill - m)
	}
	return m
}
