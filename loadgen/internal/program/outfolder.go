package program

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/pflag"

	"headroom/loadgen/result"
)

// outFolder decides what happens to an earlier result in a command's --out folder.
type outFolder struct {
	replace bool // remove an earlier result instead of keeping it
}

func (f *outFolder) addFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&f.replace, "replace", false, "remove an earlier result in --out instead of keeping it as DIR.1, DIR.2 …")
}

// write calls produce to write a result to dir. It first moves any earlier result aside, so that a script may
// give the same --out each time. If produce measures nothing, the earlier result is moved back.
func (f *outFolder) write(dir string, stderr io.Writer, produce func() error) error {
	if dir == "" {
		return produce()
	}
	earlier, err := result.MoveEarlierResult(dir, f.replace)
	if err != nil {
		return err
	}
	err = produce()
	note, settleErr := earlier.RestoreOrCommit()
	if note != "" {
		fmt.Fprintln(stderr, note)
	}
	return errors.Join(err, settleErr)
}
