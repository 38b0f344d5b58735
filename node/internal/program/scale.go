package program

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/internal/admin/adminclient"
	"headroom/node/server"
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
			a, err := findMemberPod(*ca, staying)
			if err == nil {
				err = a.addNodes(ctx, withNodeRange(c, 1, *replicas))
			}

			switch isScaleDown := *replicas < pods; {
			case err == nil && isScaleDown:
				return a.removeNodes(ctx, withNodeRange(c, *replicas+1, pods), math.MaxInt64, false)
			case err != nil && !isScaleDown:
				// The upgrade loses nothing, and may be the one that repairs the cluster.
				fmt.Fprintln(c.Err, "warning: any removed nodes stay removed until the next upgrade:", err)
				return nil
			}
			return err
		})
	}
}

// findMemberPod issues a client certificate, and returns the flags for the first address whose node is a member.
func findMemberPod(caDir string, addrs []string) (*adminFlags, error) {
	credentials := certs.Request{CADir: caDir, Dir: "scale-pods", Identity: certs.Identity{Role: certs.RoleClient, Name: "scale-pods"}}
	if _, err := credentials.Apply(); err != nil {
		return nil, err
	}

	failures := errors.New("found no member among the pods that stay")
	for _, addr := range addrs {
		a := &adminFlags{Flags: &adminclient.Flags{Addr: addr, Credentials: credentials.Dir, Timeout: podTimeout}}
		var s server.Status
		err := a.SendCommand(server.AdminStatus, &s)
		if s.ClusterKey != "" && s.State != server.MemberRemoved {
			return a, nil
		}
		failures = errors.Join(failures, err)
	}
	return nil, failures
}

// withNodeRange returns an invocation like c, whose arguments are the node IDs from first to last.
func withNodeRange(c *command.Invocation, first, last int) *command.Invocation {
	c = &command.Invocation{Out: c.Out, Err: c.Err}
	for id := first; id <= last; id++ {
		c.Args = append(c.Args, strconv.Itoa(id))
	}
	return c
}
