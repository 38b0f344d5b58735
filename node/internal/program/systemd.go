package program

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	sddaemon "github.com/coreos/go-systemd/v22/daemon"

	"headroom/node/internal/daemon"
	"headroom/node/transport/certs"
)

// progressTimeout is how long systemd waits after the last sign of progress. Some steps, such as the allocation of a
// device file, report none.
const progressTimeout = 10 * time.Minute

// systemd sends notifications to the service manager. It does nothing if the node was started otherwise.
type systemd struct{ log *slog.Logger }

func (systemd) isPresent() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// progress shows a step in `systemctl status`, and extends the timeout of the start or stop if it is advancing.
func (s systemd) progress(p daemon.Progress) {
	if p.Advancing {
		s.notify(extendTimeout(progressTimeout), p.Step)
	} else {
		s.notify("", p.Step)
	}
}

// reportReady ends `systemctl start` once the node has joined its cluster, unless ctx ends first.
func (s systemd) reportReady(ctx context.Context, n *daemon.Node) {
	if n.AwaitJoined(ctx) == nil {
		s.notify(sddaemon.SdNotifyReady, "running")
	}
}

// stopping announces a stop whose handover may take drainTimeout.
func (s systemd) stopping(drainTimeout time.Duration) {
	s.notify(sddaemon.SdNotifyStopping+"\n"+extendTimeout(drainTimeout+progressTimeout), "stopping")
}

// startFailed reports an error of daemon.Start, and returns the error with which the node exits. systemd does not
// retry after a usage error, so a device or credentials that may yet arrive count as an ordinary failure.
func (s systemd) startFailed(err error) error {
	s.notify("", err.Error())

	mayArrive := errors.Is(err, daemon.ErrDeviceMissing) || errors.Is(err, certs.ErrNoCredentials)
	if s.isPresent() && mayArrive {
		return err
	}
	return usageIfConfigError(err)
}

// notify sends a status, and assignments of the protocol of sd_notify(3).
func (s systemd) notify(assignments, status string) {
	status = strings.ReplaceAll(status, "\n", " ") // a line break would begin another assignment
	if _, err := sddaemon.SdNotify(false, "STATUS="+status+"\n"+assignments); err != nil {
		s.log.Warn("cannot notify systemd", "err", err)
	}
}

func extendTimeout(d time.Duration) string {
	return fmt.Sprint("EXTEND_TIMEOUT_USEC=", d.Microseconds())
}
