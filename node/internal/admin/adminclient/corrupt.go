package adminclient

import (
	"fmt"
	"io"
	"time"

	"headroom/node/record"
	"headroom/workloads/command"
)

const (
	// RepairTimeout is how long a command waits at its end for records that were corrupt on all
	// reachable nodes. Another replica repairs such a record within seconds, and a restarted node
	// has returned by then.
	RepairTimeout = 10 * time.Second
	// maxListedRecords limits the number of records that ReportCorrupt lists.
	maxListedRecords = 100
)

// ReportCorrupt lists on w the records that a command skipped because no node can read them, and returns the command's
// error. n is the number of skipped records, and list holds the digests of the first ones. ReportCorrupt returns nil if
// n is zero.
func ReportCorrupt(w io.Writer, n int64, list []record.Digest) error {
	if n == 0 {
		return nil
	}
	list = list[:min(len(list), maxListedRecords)]
	for _, d := range list {
		fmt.Fprintf(w, "skipped: digest:%x\n", d[:])
	}
	return command.TargetMissedf("%d records were skipped because they are corrupt on all nodes; "+
		"the first %d are listed above. "+
		"Overwrite them, or delete them with: headroom-node delete digest:…", n, len(list))
}
