package program

import (
	"context"
	"errors"
	"fmt"
	"headroom/node/status"
	"math"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/internal/admin/adminclient"
	"headroom/node/internal/admin/pod"
	"headroom/node/internal/daemon"
	"headroom/node/transport/certs"
	"headroom/workloads/command"
)

const (
	// podTimeout is how long a pod may take to respond.
	podTimeout = 10 * time.Second
	// maxPodsTried keeps the search of a cluster that is down well within Helm's default timeout.
	maxPodsTried = 6
)

// scalePodsCommand makes the members of a cluster match the pods that a StatefulSet is about to have.
func scalePodsCommand(f *pflag.FlagSet) command.RunFunc {
	api, set := statefulSetFlags(f)
	ca := caFlag(f)
	replicas := f.Int("replicas", 0, "the future number `N` of pods")
	return func(ctx context.Context, c *command.Invocation) error {
		namespace, name, _ := strings.Cut(*set, "/")
		if namespace == "" || name == "" || !f.Changed("replicas") || *replicas < 0 {
			return command.Usagef("scale-pods needs --statefulset NAMESPACE/NAME and --replicas N")
		}

		return api.PrepareScale(ctx, namespace, name, *replicas, func(pods int) error {
			var staying []string
			for i := range min(pods, *replicas, maxPodsTried) {
				staying = append(staying, fmt.Sprintf("%s-%d.%[1]s.%[3]s.svc:4300", name, i, namespace))
			}
			a, s, err := findMemberPod(*ca, staying)
			if err == nil {
				err = a.applyChanges(ctx, c.Out, pod.Size{Name: name, Replicas: *replicas}.Changes(s), math.MaxInt64)
			}

			if err != nil && *replicas >= pods {
				// The upgrade loses nothing, and may be the one that repairs the cluster.
				fmt.Fprintln(c.Err, "warning: the members stay as they are until the next upgrade:", err)
				return nil
			}
			return err
		})
	}
}

// findMemberPod issues a client certificate, and returns the flags and the status of the first node that is a member.
func findMemberPod(caDir string, addrs []string) (*adminFlags, *status.Status, error) {
	credentials := certs.Request{CADir: caDir, Dir: "scale-pods", Identity: certs.Identity{Role: certs.RoleClient, Name: "scale-pods"}}
	if _, err := credentials.Apply(); err != nil {
		return nil, nil, err
	}

	failures := errors.New("found no member among the pods that stay")
	for _, addr := range addrs {
		a := &adminFlags{Flags: &adminclient.Flags{Addr: addr, Credentials: credentials.Dir, Timeout: podTimeout}}
		var s status.Status
		err := a.SendCommand(daemon.AdminStatus, &s)
		if s.ClusterKey != "" && s.State != status.MemberRemoved {
			return a, &s, nil
		}
		failures = errors.Join(failures, err)
	}
	return nil, nil, failures
}
