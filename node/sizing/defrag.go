package sizing

// BurstFreeShare returns the share of a device that defragmentation keeps free for bursts of writes, if live records
// take the share fill. It is a quarter of the space below the default stop-writes level. At half fill, that is 5 % of
// the device, and costs 4 % more writes. On a fuller device it would cost far more.
func BurstFreeShare(fill float64) float64 { return max(DefaultStopWritesPct/100.0-fill, 0) / 4 }

// LogGrowthFactor is the size of a log in the data-dir, divided by the size of its live records.
const LogGrowthFactor = 2
