package result

import (
	"cmp"
	"fmt"
	"os"
	"time"
)

// NewID returns the identifier of a run or study that this process starts at the given time.
func NewID(name string, at time.Time) string {
	return fmt.Sprintf("%s-%s-%d", name, at.UTC().Format("20060102T150405.000Z"), os.Getpid())
}

// OpName names the operations that the limit applies to.
func (l Limit) OpName() string { return cmp.Or(l.Op, "all operations") }
