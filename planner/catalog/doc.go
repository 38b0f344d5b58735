package catalog

// # Missing facts
//
// A missing fact takes the range of its class, in a description and in every catalog. These ranges are default estimates.
//
//	fact   the plan uses            low end                   high end
//	cores  one for 8 GiB, up to 32  one for 16 GiB, up to 16  one for 2 GiB, up to 128
//	link   1.7 to 10 Gb/s           1 Gb/s                    25 Gb/s
//
// The rates of a drive are multiples of the shipped profile of its class. Two numbers are those of the reads and of the writes.
//
//	class     in 90% of cases at least  low end       high end
//	nvme      1 and 0.5                 1 and 0.5     8 and 6
//	sata-ssd  0.5 and 0.4               0.5 and 0.2   1.05 and 1.1
//	hdd       0.9                       0.9 and 0.81  2
//
// In the planner's model of the ACT load, these ranges run from about 30x to 280x for nvme, and from 6x to 18x for
// sata-ssd. If fio measured only the reads, the writes have a low end of 0.13 for nvme and 0.06 for sata-ssd.
//
// The best case has all missing facts at their high ends. A plan names each fact whose low end changes that result.
//
// # Bounds
//
// A rate that a benchmark only bounded is a missing fact too. The typical rates of a class are 2 times the reads and
// 1.5 times the writes of the profile nvme, or the rates of sata-ssd or hdd.
//
//   - For a lower bound (>=), the plan uses the higher of the bound and the typical rate. The low end is the bound. The
//     high end is that of the class, and at least twice the bound.
//   - For an upper bound (<=), the plan uses the lower of the two. The low end is that of the class, and at most a fifth
//     of the bound. The high end is that of the class, up to the bound.
//   - A rate that may be too low or too high (~) counts as an upper bound, but has the high end of a lower bound.
//
// A rate that a catalog lists changes only if an upper bound is below it, or if the profile was measured on that type
// and contradicts it. A bandwidth above that of the class may be too high if the IOPS may be, because a fresh drive's
// small writes often give it.
//
// The measured rates limit the assumed ones. Read IOPS below the class lower all assumed rates in proportion, and a
// bandwidth is at most 8 times that of the measured small requests. If reads take over 3 times as long as is typical,
// a lower bound is not raised.
//
// # Columns of a catalog file
//
// A row changes the known type of its name, or adds a type. A file with all main columns replaces known types instead
// of changing them.
//
//   - Required: type, ram_gib.
//   - Main: vcpu, nvme_n, nvme_gb, read_iops, write_iops, net_base_gbps, net_burst_gbps, od_usd_h, confidence, source,
//     date.
//   - Other prices: ri1y_usd_h, ri3y_usd_h, spot_usd_h, region, price_date, price_origin ("derived").
//   - Processor: cores, which are physical ones, and a model name in processor or a relative cpu_speed.
//   - Local devices: read_mbps, write_mbps, the endurance in dwpd, and the ACT rating in act_ops.
//   - Network disks and traffic: provider, disk_iops, disk_mbps, net_pps.
//   - A managed service: service, reserved_memory_pct, engines, shards, max_ops.
//   - Other: owned, if the user pays for worn devices; search ("always" or "on-request"); note.
//
// # The class of a measured drive
//
// The class is the one that the description names, as in "2x3.84TB nvme fio/mine", or else nvme if fio names such a
// device, or else the slowest class with that read rate.
