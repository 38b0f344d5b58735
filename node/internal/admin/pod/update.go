package pod

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"time"
)

// updatePollInterval is the interval at which Update reads the StatefulSet.
const updatePollInterval = 2 * time.Second

// statefulSet holds the fields of a StatefulSet that this package reads.
type statefulSet struct {
	Metadata struct{ Generation int64 }
	Spec     struct {
		Replicas       int
		Ordinals       struct{ Start int }
		UpdateStrategy struct{ RollingUpdate struct{ Partition int } }
	}
	Status struct {
		ObservedGeneration                       int64
		Replicas, ReadyReplicas, UpdatedReplicas int
	}
}

// isSettled reports whether the pods from the partition upwards have been replaced, and all pods are ready.
func (s *statefulSet) isSettled() bool {
	return s.Status.ObservedGeneration == s.Metadata.Generation && s.Status.ReadyReplicas == s.Spec.Replicas &&
		s.Status.UpdatedReplicas >= s.Spec.Replicas-s.Spec.UpdateStrategy.RollingUpdate.Partition
}

// Update lowers the partition of a StatefulSet's rolling update to zero, by one pod each time that all pods are ready.
// It logs each step to out, and may be repeated after an error.
//
// The pods of chart 0.7 and earlier all become unready while one is replaced. Kubernetes 1.37 would then delete them
// all at once, but it leaves the pods below the partition alone.
func (a API) Update(ctx context.Context, namespace, name string, out io.Writer) error {
	get := statefulSetRequest(namespace, name)
	for {
		var s statefulSet
		if err := a.call(ctx, get, &s); err != nil {
			return err
		}

		if s.isSettled() {
			next := min(s.Spec.UpdateStrategy.RollingUpdate.Partition, s.Spec.Replicas) - 1
			if next < 0 {
				return nil
			}

			lower := get
			lower.patch = fmt.Sprintf(`{"spec": {"updateStrategy": {"rollingUpdate": {"partition": %d}}}}`, next)
			if err := a.call(ctx, lower, &s); err != nil {
				return err
			}
			fmt.Fprintf(out, "replacing %s-%d\n", name, next)
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(updatePollInterval):
		}
	}
}

func statefulSetRequest(namespace, name string) request {
	return request{
		path:       "/apis/apps/v1/namespaces/" + url.PathEscape(namespace) + "/statefulsets/" + url.PathEscape(name),
		permission: "get and patch the StatefulSet " + name,
	}
}
