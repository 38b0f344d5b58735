package pod

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"
)

// PrepareScale prepares a StatefulSet for a number of replicas. It calls resize with the present number of pods, and
// then writes the annotation without which the admission policy of chart 0.9 rejects a scale-down. It does nothing if
// either number is zero, because the whole cluster then starts or stops.
func (a API) PrepareScale(ctx context.Context, namespace, name string, replicas int, resize func(pods int) error) error {
	// The pods run without a StatefulSet while the operator changes their volumes.
	var s statefulSet
	r := statefulSetRequest(namespace, name)
	err := a.call(ctx, r, &s)
	isDeleted := errors.Is(err, os.ErrNotExist)
	if err != nil && !isDeleted {
		return err
	}

	pods, err := a.countPods(ctx, namespace, name)
	pods = max(pods, s.Spec.Replicas)
	if err != nil || pods == 0 || replicas == 0 {
		return err
	}
	if err := resize(pods); err != nil || isDeleted {
		return err
	}

	// The annotation names the generation, so that it permits a scale-down only until the StatefulSet next changes.
	r.patch = fmt.Sprintf(`{"metadata": {"annotations": {"headroom/prepared": "%d replicas after generation %d"}}}`,
		replicas, s.Metadata.Generation)
	return a.call(ctx, r, &s)
}

// countPods returns the highest ordinal among the pods of a StatefulSet, plus one.
func (a API) countPods(ctx context.Context, namespace, name string) (count int, err error) {
	var list struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	path := "/api/v1/namespaces/" + url.PathEscape(namespace) + "/pods?labelSelector=app.kubernetes.io/name=headroom"
	err = a.call(ctx, request{path: path, permission: "list pods"}, &list)

	for _, p := range list.Items {
		if ordinal, err := strconv.Atoi(strings.TrimPrefix(p.Metadata.Name, name+"-")); err == nil {
			count = max(count, ordinal+1)
		}
	}
	return count, err
}
