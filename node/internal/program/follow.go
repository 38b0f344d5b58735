package program

import (
	"context"
	"errors"
	"fmt"
	"headroom/node/status"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/internal/admin/pod"
	"headroom/node/internal/daemon"
	"headroom/node/timer"
	"headroom/workloads/command"
)

// In the Helm chart, the members follow the size of the StatefulSet, however it was changed. From five pods to three:
//
//  1. Kubernetes deletes the pods of node4 and node5 at once, and runs their preStop hooks.
//  2. Each hook finds that its pod is surplus, and waits (awaitRemoval). The nodes keep serving.
//  3. node1 reads the new size, and runs remove for both nodes (followStatefulSet). If that is rejected, it tries again.
//  4. The nodes drain and are removed. Their hooks return, and Kubernetes stops them.
//
// When the StatefulSet grows again, node1 runs add, which also cancels a drain.

const (
	// envStatefulSet names the pod's StatefulSet, as NAMESPACE/NAME.
	envStatefulSet = "HEADROOM_STATEFULSET"
	// sizePollInterval is the interval at which the size of the StatefulSet is read.
	sizePollInterval = 2 * time.Second
	// podTimeout is how long the node of this pod may take to respond.
	podTimeout = 10 * time.Second
	// hookPatience is how long the hook retries a request before it stops the pod in the usual way.
	hookPatience = time.Minute
	// indexSaveTimeout is how long a stopping pod may take to save the largest index.
	indexSaveTimeout = time.Hour
)

func isInStatefulSet() bool { return os.Getenv(envStatefulSet) != "" }

// readOwnSize returns the size of this pod's StatefulSet.
func readOwnSize(ctx context.Context) (pod.Size, error) {
	namespace, name, _ := strings.Cut(os.Getenv(envStatefulSet), "/")
	return pod.API{Addr: apiServerAddr(), ServiceAccount: pod.ServiceAccountDir}.ReadSize(ctx, namespace, name)
}

// followStatefulSet adds and removes members until ctx ends. Only the node with the lowest ID in the view acts, so the
// load on the API server does not grow with the cluster.
func followStatefulSet(ctx context.Context, n *daemon.Node, cfg daemon.Config) {
	logged := ""
	for timer.Sleep(ctx, sizePollInterval) {
		if v := n.View(); v == nil || slices.ContainsFunc(v.Members, func(m cluster.Member) bool { return m.Node < n.ID() }) {
			continue
		}

		size, err := readOwnSize(ctx)
		if err == nil && !size.IsSurplus(n.ID()) {
			a := &adminFlags{Flags: &adminclient.Flags{Addr: localAddr(cfg.Listen), Credentials: cfg.Credentials, Timeout: podTimeout}}
			out := slog.NewLogLogger(cfg.Log.Handler(), slog.LevelInfo).Writer()
			err = a.applyChanges(ctx, out, size.Changes(n.Status()))
		}

		if err != nil && ctx.Err() == nil && err.Error() != logged {
			cfg.Log.Warn("the members do not follow the StatefulSet yet", "err", err)
		}
		logged = fmt.Sprint(err)
	}
}

// applyChanges runs add and remove. It waits for the drain only until the size is due to be read again.
func (a *adminFlags) applyChanges(ctx context.Context, out io.Writer, c pod.Changes) error {
	if len(c.Add) > 0 {
		if err := a.addNodes(ctx, &command.Invocation{Args: c.Add, Out: out, Err: out}, false); err != nil {
			return err
		}
	}
	if len(c.Remove) == 0 {
		return nil
	}
	return a.removeNodes(ctx, &command.Invocation{Args: c.Remove, Out: out, Err: out}, sizePollInterval, c.Force)
}

// awaitRemoval blocks while the node may drain and its pod is surplus. It returns the node's ID if the pod has been
// surplus and is wanted again, and otherwise zero.
func (a *adminFlags) awaitRemoval(ctx context.Context) (wantedAgain cluster.NodeID, err error) {
	wasSurplus := false
	start := time.Now()
	for responded := start; ; time.Sleep(sizePollInterval) {
		var s status.Status
		if err := a.SendCommand(daemon.AdminStatus, &s); err != nil {
			if !wasSurplus || time.Since(responded) > hookPatience {
				return 0, err
			}
			continue
		}
		responded = time.Now()

		if !mayDrain(&s) {
			return 0, nil
		}

		id, _ := cluster.ParseNodeID(s.Node) // the node has printed it
		size, err := readOwnSize(ctx)
		switch {
		case errors.Is(err, os.ErrNotExist), errors.Is(err, pod.ErrDenied), ctx.Err() != nil: // as after helm uninstall
			return 0, nil
		case err != nil: // an outage of the API server must not end a drain
			if !wasSurplus && time.Since(start) > hookPatience {
				return 0, nil
			}
		case size.IsSurplus(id):
			wasSurplus = true
		case wasSurplus:
			return id, nil
		default:
			return 0, nil
		}
	}
}

// mayDrain reports whether a node may still hand its replicas over. One that is slow, or has a wrong clock or a stalled
// data-dir, may recover and have the last replica of a partition. If it has not, the others remove it in its absence.
func mayDrain(s *status.Status) bool {
	isOutForGood := slices.Contains([]string{status.MemberRemoved, "rejected", "duplicate", "leaving", "revoked"}, s.State)
	return s.IntendedMembers > 1 && !isOutForGood
}

// awaitNextNode waits until the node with the next ID has stopped, for at most wait. Kubernetes cannot undo a deletion,
// so all pods of a canceled scale-down restart. They do so one at a time, because the others may lack the space for their data.
func (a *adminFlags) awaitNextNode(id cluster.NodeID, wait time.Duration) {
	for end := time.Now().Add(wait); time.Now().Before(end); time.Sleep(waitPollInterval) {
		var s status.Status
		if a.SendCommand(daemon.AdminStatus, &s) != nil {
			return
		}
		if state := s.MemberState((id + 1).String()); state != status.MemberPresent && state != status.MemberDraining {
			return
		}
	}
}
