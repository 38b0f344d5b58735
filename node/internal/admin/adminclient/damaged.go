package adminclient

import (
	"fmt"
	"io"
	"time"

	"headroom/node/record"
	"headroom/workloads/command"
)

const (
	// RepairWait is how long commands wait in the end for records that were damaged on all
	// nodes at hand. Another copy repairs one within seconds, and a node that was
	// restarted is back by then.
	RepairWait = 10 * time.Second
	// namesMost bounds the records that Damaged names.
	namesMost = 100
)

// Damaged names records on w that a command left out, as no node can read them, and
// returns the error that the command ends with. n is how many there are, and list has the
// first of them. Nil if there are none.
func Damaged(w io.Writer, n int64, list []record.Digest) error {
	if n == 0 {
		return nil
	}
	list = list[:min(len(list), namesMost)]
	for _, d := range list {
		fmt.Fprintf(w, "skipped: digest:%x\n", d[:])
	}
	return command.Missedf("%d records were skipped because they are corrupt on all nodes; the first %d are listed above, and the nodes' logs list all. "+
		"Overwrite them, or delete them with: headroom-node delete digest:…", n, len(list))
}
