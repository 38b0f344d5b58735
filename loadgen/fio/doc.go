package fio

// # Rates and their bounds
//
// Of repeated jobs, the slowest counts. The rates of several block devices that ran together are divided by their number.
//
// Requests of up to 8 KiB show the IOPS, and those from 64 KiB the bandwidth. Besides the conditions of
// profile.Evidence, a rate is a lower bound if no job had that size, or if the fastest job limited its own rate, waited
// for syncs, mixed reads and writes, or used over 90% of a core. The rounds come from --ss, which writes need, and the
// rate is at most their mean. Writes are an upper bound if a later job with a deeper queue was 20% slower.
//
// Only a job that ran to its end without a limit on its time or size shows how large the drive is, and so that it was
// preconditioned. A drive counts as a network disk if it served 1,000 to 20,000 reads a second, and none within 200 µs.
//
// Jobs that may have used the page cache do not count as measurements. If no job measured writes, or small random
// reads, their rate is marked as assumed in the profile, the model and the plan. The format json+ gives exact
// percentiles for several jobs; without it, the profile uses those of the slowest job.
//
// The text output shows few options, so other evidence replaces them. The disk statistics at its end show the page cache;
// without them, all rates are upper bounds. A job whose latency and rate show a partly empty queue gives a lower bound.
// Nothing in the text shows that the drive was preconditioned, so its writes are always upper bounds.
