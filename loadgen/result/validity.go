package result

import "fmt"

// InvalidatingVerdict returns the first verdict that makes the run's results unusable, or nil. A missed SLO
// or device limit is a valid result about the target.
func (s *Summary) InvalidatingVerdict() *Verdict {
	for i, v := range s.Verdicts {
		if v.Level == Fail && v.Rule != RuleSLO && v.Rule != RuleLimits {
			return &s.Verdicts[i]
		}
	}
	return nil
}

// HitRatio returns the share of reads that found a record, and the number of reads. It counts gets and get-fields.
// If none succeeded, it counts the records of batch reads. A null target has no hit ratio.
func (s *Summary) HitRatio() (ratio float64, reads int64) {
	if reads := s.Operations["get"].OK + s.Operations["get-field"].OK; reads > 0 && s.Target != "null" {
		return *ReadHitRatio(s.Operations), reads
	}
	for _, d := range s.Delivered {
		if d.Aspect == AspectHitRatio {
			return d.Delivered, d.Samples
		}
	}
	return 0, 0
}

// DescribeHits states the hit ratio, or returns "" if no read succeeded.
func (s *Summary) DescribeHits() string {
	ratio, reads := s.HitRatio()
	if reads == 0 {
		return ""
	}
	if ratio < 1 {
		ratio = min(ratio, 0.999) // a miss must not be rounded away
	}
	return fmt.Sprintf("%.1f %% of %d reads found a record", 100*ratio, reads)
}
