package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/internal/admin/adminclient"
	"headroom/node/internal/daemon"
	"headroom/workloads/command"
)

// truncateTimeout is the default of --timeout. The response follows a view change, and a sync on every member.
const truncateTimeout = "1m"

// truncateCommand deletes the records of a set or a namespace.
func truncateCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	timeout := f.Lookup("timeout")
	timeout.DefValue = truncateTimeout
	_ = timeout.Value.Set(truncateTimeout) // a valid duration

	var t daemon.Truncation
	f.StringVar(&t.Namespace, "namespace", "", "`NAME` of the namespace (required)")
	f.StringVar(&t.Set, "set", "", "`NAME` of the set to delete")
	allSets := f.Bool("all-sets", false, "delete the whole namespace")
	f.Func("before", "delete only the records that were last written before `TIME`, such as 2026-03-01T12:00:00Z", func(text string) error {
		before, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return errors.New("want a time with its zone, such as 2026-03-01T12:00:00Z")
		}
		t.BeforeMS = max(before.UnixMilli(), 1) // zero would mean now
		return nil
	})

	return func(_ context.Context, c *command.Invocation) error {
		// An empty --set, as from an unset variable of a script, must not delete the whole namespace.
		onlySet := t.Set != "" && !*allSets
		onlyAllSets := *allSets && !f.Changed("set")
		if t.Namespace == "" || (!onlySet && !onlyAllSets) {
			return command.Usagef("truncate needs --namespace, and either --set with a name or --all-sets")
		}
		request, err := json.Marshal(t)
		if err != nil {
			return err
		}

		err = a.execute(daemon.AdminTruncate+" "+string(request), c.Out)
		if errors.Is(err, adminclient.ErrNoResponse) {
			return fmt.Errorf("%w; the truncate may or may not take effect, so repeat it", err)
		}
		return err
	}
}
