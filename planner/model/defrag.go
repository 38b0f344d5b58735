package model

import (
	"math"

	"headroom/node/sizing"
)

// This file models the defragmentation of a log-structured device. When the live share of a block has fallen to the
// low-water mark m, the block is read and its live records are rewritten. A store either has a setting for the mark
// (LowWaterMark), or waits until it needs the block, so that the mark follows from the fill (OnDemandMark).

// WriteAmplification is the bytes written to the device per byte of user
// data, for a low-water mark 0 <= m < 1.
func WriteAmplification(m float64) float64 { return 1 / (1 - m) }

// MaxFill returns the largest live share of the device at which blocks fall below the low-water mark m as fast as free
// blocks are needed. Under uniform overwrites, the live share of a block decays exponentially from 1 to m, and the
// result is its mean over that time.
func MaxFill(m float64) float64 {
	if m <= 0 {
		return 0
	}
	return (1 - m) / math.Log(1/m)
}

// PlannedFillFactor is the part of MaxFill that a plan uses. The rest is a reserve for keys that are not overwritten
// uniformly.
const PlannedFillFactor = 0.9

// MinLowWaterMark and MaxLowWaterMark bound the low-water mark that a plan may choose. Below 20 %, few blocks ever qualify for
// defragmentation. Above 70 %, each byte is written more than three times.
const (
	MinLowWaterMark = 0.20
	MaxLowWaterMark = 0.70
)

// LowWaterMark returns the smallest mark with which defragmentation keeps up on a device with the given live share,
// allowing for PlannedFillFactor. If no mark does, it returns MaxLowWaterMark and false.
func LowWaterMark(fill float64) (mark float64, ok bool) {
	if fill <= fillAtMinMark {
		return MinLowWaterMark, true
	}
	if fill > fillAtMaxMark {
		return MaxLowWaterMark, false
	}
	// The result equals that of a plain bisection. Each step compares the midpoint with an estimate of the root, which
	// avoids a logarithm, unless the midpoint is too close to the estimate.
	const tooClose = 1e-12
	root, low, high := markForFill(fill/PlannedFillFactor), MinLowWaterMark, MaxLowWaterMark
	for range 30 {
		mid := (low + high) / 2
		isTooLow := mid < root
		if math.Abs(mid-root) <= tooClose {
			isTooLow = PlannedFillFactor*MaxFill(mid) < fill
		}
		if isTooLow {
			low = mid
		} else {
			high = mid
		}
	}
	return high, true
}

// These are the largest live shares of a device that a plan allows at MinLowWaterMark and at MaxLowWaterMark.
var fillAtMinMark, fillAtMaxMark = PlannedFillFactor * MaxFill(MinLowWaterMark), PlannedFillFactor * MaxFill(MaxLowWaterMark)

// MaxPlannedFill returns the largest live share of a device that a plan allows.
func MaxPlannedFill() float64 { return fillAtMaxMark }

// OnDemandMark returns the mean live share of the blocks that a Headroom node defragments, on a device with the given
// live share. It is the worse of uniform and Zipfian overwrites. A test in node/storage compares it with the engine.
func OnDemandMark(fill float64) float64 {
	const (
		// reservedShare covers the blocks that always stay free, on a device of at least 7,000 blocks.
		reservedShare = 0.02
		// zipfianMarkPerFill is fitted to the engine's counts. Zipfian overwrites are worse up to about half fill,
		// because rarely written records keep blocks from emptying by themselves.
		zipfianMarkPerFill = 0.55
		// A node defragments no block that is more than 90 % live, which it would need to beyond this fill.
		maxFillOfUsedBlocks = 0.949
	)

	zipfian := zipfianMarkPerFill * min(fill, 1)
	if fill < fillAtMinMark {
		return zipfian
	}
	usedBlocks := 1 - reservedShare - sizing.BurstFreeShare(fill)
	return max(zipfian, markForFill(min(fill/usedBlocks, maxFillOfUsedBlocks)))
}

// markForFill inverts MaxFill from MinLowWaterMark up, by Newton's method. MaxFill is the
// logarithmic mean of m and 1, which is close to (2*sqrt(m) + (1+m)/2) / 3. Solving that approximation for m gives the
// starting value. Each step then moves towards the root of 1 - m + fill*ln(m), at which MaxFill(m) equals fill.
func markForFill(fill float64) float64 {
	m := math.Sqrt(3+6*fill) - 2
	m *= m
	for range 3 {
		m -= m * (1 - m + fill*math.Log(m)) / (fill - m)
	}
	return m
}
