package compression

import (
	"cmp"
	"time"
)

const (
	// Training needs at least minTrainingRecords records, or at least MinSamples records with a total of minTrainingBytes. Less data
	// would not repay the dictionary's memory.
	minTrainingRecords = 1000
	minTrainingBytes   = 1 << 20

	// The pause between training attempts grows from minPause to maxPause as long as they find no better dictionary. If
	// new records compress worse than expected, the pause is at most maxPauseAfterDrop.
	minPause          = 10 * time.Second
	maxPause          = 10 * time.Minute
	maxPauseAfterDrop = time.Minute
	// Training is repeated only if at least 1/newRecordsDivisor of the records are new.
	newRecordsDivisor = 20
	// ratioTolerance is the factor by which a compression ratio may fall below the expected ratio; see TrainingSchedule.IsPoorRatio.
	ratioTolerance = 1.15
)

// Census describes the records of a namespace. Its values may be estimates.
type Census struct {
	Records int64 // records of at least MinSize bytes
	Bytes   int64 // their original size
	// NewRecords is the number of records that were written or received since the last attempt, and NewRatio is their
	// compression ratio.
	NewRecords int64
	NewRatio   float64
}

// TrainingSchedule decides when to train a new dictionary (an attempt), and whether to use the result. The zero value is the
// state before the first attempt. Times are monotonic.
type TrainingSchedule struct {
	// MinRecords replaces the minimum amount of data for training, if it is not zero.
	MinRecords int64

	attemptedAt   time.Duration
	pause         time.Duration // the time from attemptedAt to the next regular attempt; zero before the first
	expectedRatio float64       // the compression ratio of the dictionary that the last attempt chose
}

// Due reports whether to call TryTraining.
func (s *TrainingSchedule) Due(now time.Duration, c Census) bool {
	switch {
	case c.Records < cmp.Or(s.MinRecords, minTrainingRecords) && (c.Records < MinSamples || c.Bytes < minTrainingBytes):
		return false
	case s.pause == 0:
		return true
	case c.NewRecords*newRecordsDivisor < c.Records:
		return false
	case s.IsPoorRatio(c.NewRatio):
		return now-s.attemptedAt >= min(s.pause, maxPauseAfterDrop)
	}
	return now-s.attemptedAt >= s.pause
}

// TryTraining trains a dictionary, and returns it if it compresses the samples better than current does. Otherwise it
// returns nil. current may be nil.
func (s *TrainingSchedule) TryTraining(now time.Duration, samples [][]byte, current *Dictionary) *Dictionary {
	training, test := splitHoldout(samples)
	d := Train(training)
	before, after := current.Ratio(test), d.Ratio(test)
	s.attemptedAt = now
	if after < before*minGain {
		s.pause, s.expectedRatio = min(max(4*s.pause, minPause), maxPause), before
		return nil
	}
	s.pause, s.expectedRatio = minPause, after
	return d
}

// Reset returns to the state before the first attempt.
func (s *TrainingSchedule) Reset() { *s = TrainingSchedule{MinRecords: s.MinRecords} }

// IsPoorRatio reports whether a compression ratio is well below the ratio that the last attempt measured.
func (s *TrainingSchedule) IsPoorRatio(ratio float64) bool {
	return ratio*ratioTolerance < s.expectedRatio
}
