package result

import "time"

// Health is the time in which the generator itself did not run.
type Health struct {
	Pauses       int64         `json:"pauses"`    // the wake-ups of the generator that were at least 2 ms late
	Paused       time.Duration `json:"paused_ns"` // the total length of the pauses
	LongestPause time.Duration `json:"longest_pause_ns"`
	// Throttled is how long a cgroup's CPU limit held the generator back, as a mean over the cores.
	Throttled time.Duration `json:"throttled_ns"`
	Stopped   bool          `json:"stopped"` // the process received SIGCONT, which ends a stop
}

// Add adds a later period of the same generator to h.
func (h *Health) Add(later Health) {
	h.Pauses += later.Pauses
	h.Paused += later.Paused
	h.LongestPause = max(h.LongestPause, later.LongestPause)
	h.Throttled += later.Throttled
	h.Stopped = h.Stopped || later.Stopped
}

// TimeNotRunning returns how long the generator could not run: the larger of Paused and Throttled. Paused alone may be too low,
// because throttling can pause some threads and spare the one that measures the pauses.
func (h Health) TimeNotRunning() time.Duration { return max(h.Paused, h.Throttled) }

// Meters returns h as lines of meters.csv. A run whose summary has a Health must write them.
func (h Health) Meters() []Meter {
	return []Meter{
		{Name: MeterPauses, To: h.Pauses},
		{Name: MeterPaused, To: int64(h.Paused)},
		{Name: MeterLongestPause, To: int64(h.LongestPause)},
		{Name: MeterThrottled, To: int64(h.Throttled)},
	}
}

// SetFromMeters is the inverse of Meters.
func (h *Health) SetFromMeters(m map[string]Meter) {
	h.Pauses = m[MeterPauses].To
	h.Paused, h.LongestPause = time.Duration(m[MeterPaused].To), time.Duration(m[MeterLongestPause].To)
	h.Throttled = time.Duration(m[MeterThrottled].To)
}

// The names of the meters of a Health.
const (
	MeterPauses       = "generator_pauses"
	MeterPaused       = "generator_paused_ns"
	MeterLongestPause = "generator_longest_pause_ns"
	MeterThrottled    = "generator_throttled_ns"
)
