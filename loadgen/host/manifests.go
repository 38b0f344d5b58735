package host

import "strconv"

const (
	runLabel  = "headroom/run" // its value is podSet.name
	roleLabel = "app.kubernetes.io/component"
	// indexAnnotation is the index of a Job's pod.
	indexAnnotation = "batch.kubernetes.io/job-completion-index"
	nodeRole        = "node"
	generatorRole   = "generator"
	// agentContainer names our container. Admission webhooks may add others.
	agentContainer = "agent"
	// podSocket connects kubectl exec to the agent.
	podSocket = "/tmp/agent.sock"
	// podUser is the user of the image.
	podUser = 65532
	// jobTTLSeconds leaves time to read why a generator pod failed.
	jobTTLSeconds = 5
)

// object is a part of a Kubernetes manifest.
type object = map[string]any

func (s *podSet) labels(role string) object {
	return object{"app.kubernetes.io/name": "headroom-benchmark", runLabel: s.name, roleLabel: role}
}

// job returns the manifest of the generators.
func (s *podSet) job() object {
	template := s.template(generatorRole, s.Generator)
	template["spec"].(object)["restartPolicy"] = "Never"
	return object{
		"apiVersion": "batch/v1",
		"kind":       "Job",
		"metadata":   object{"name": s.name, "labels": s.labels(generatorRole)},
		"spec": object{
			"completionMode":          "Indexed",
			"completions":             s.generators,
			"parallelism":             s.generators,
			"backoffLimit":            0,
			"activeDeadlineSeconds":   int(startLease.Seconds()),
			"ttlSecondsAfterFinished": jobTTLSeconds,
			"template":                template,
		},
	}
}

// statefulSet returns the manifest of the nodes, which the Job with the given UID owns.
func (s *podSet) statefulSet(jobUID string) object {
	spec := object{"replicas": s.nodes, "serviceName": s.name, "podManagementPolicy": "Parallel",
		"selector": object{"matchLabels": s.labels(nodeRole)}, "template": s.template(nodeRole, s.Node)}
	if s.claimBytes > 0 {
		mebibytes := strconv.FormatInt((s.claimBytes+1<<20-1)>>20, 10) + "Mi"
		claim := object{"accessModes": []string{"ReadWriteOnce"}, "resources": object{"requests": object{"storage": mebibytes}}}
		if s.StorageClass != "" {
			claim["storageClassName"] = s.StorageClass
		}
		spec["volumeClaimTemplates"] = []object{{"metadata": object{"name": "data", "labels": s.labels(nodeRole)}, "spec": claim}}
		spec["persistentVolumeClaimRetentionPolicy"] = object{"whenDeleted": "Delete"}
	}
	owner := object{"apiVersion": "batch/v1", "kind": "Job", "name": s.name, "uid": jobUID}
	return object{"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": spec,
		"metadata": object{"name": s.name + "-" + nodeRole, "labels": s.labels(nodeRole), "ownerReferences": []object{owner}}}
}

// template returns a pod template that meets the restricted Pod Security Standard.
func (s *podSet) template(role string, o PodOptions) object {
	requests, limits := object{"cpu": "100m", "memory": "128Mi"}, object{}
	for name, amount := range map[string]string{"cpu": o.CPU, "memory": o.Memory} {
		if amount != "" {
			requests[name], limits[name] = amount, amount
		}
	}
	volumes := []object{{"name": "tmp", "emptyDir": object{}}}
	if role != nodeRole || s.claimBytes == 0 {
		volumes = append(volumes, object{"name": "data", "emptyDir": object{}})
	}
	var tolerations, secrets []object
	for _, key := range s.Tolerations {
		tolerations = append(tolerations, object{"key": key, "operator": "Exists"})
	}
	for _, name := range s.PullSecrets {
		secrets = append(secrets, object{"name": name})
	}
	apart := object{"topologyKey": "kubernetes.io/hostname", "labelSelector": object{"matchExpressions": []object{
		{"key": "app.kubernetes.io/name", "operator": "In", "values": []string{"headroom", "headroom-benchmark"}}}}}
	noEviction := object{"cluster-autoscaler.kubernetes.io/safe-to-evict": "false", "karpenter.sh/do-not-disrupt": "true"}
	container := object{
		"name":                     agentContainer,
		"image":                    s.Image,
		"command":                  []string{Loadgen, "agent", "--listen", podSocket},
		"workingDir":               "/data",
		"terminationMessagePolicy": "FallbackToLogsOnError",
		"resources":                object{"requests": requests, "limits": limits},
		"volumeMounts":             []object{{"name": "data", "mountPath": "/data"}, {"name": "tmp", "mountPath": "/tmp"}},
		"securityContext": object{
			"allowPrivilegeEscalation": false,
			"readOnlyRootFilesystem":   true,
			"capabilities":             object{"drop": []string{"ALL"}},
		},
	}
	return object{
		"metadata": object{"labels": s.labels(role), "annotations": noEviction},
		"spec": object{
			"containers":                    []object{container},
			"volumes":                       volumes,
			"nodeSelector":                  o.Selector,
			"tolerations":                   tolerations,
			"imagePullSecrets":              secrets,
			"automountServiceAccountToken":  false,
			"enableServiceLinks":            false,
			"terminationGracePeriodSeconds": 2,
			"affinity": object{"podAntiAffinity": object{
				"preferredDuringSchedulingIgnoredDuringExecution": []object{{"weight": 100, "podAffinityTerm": apart}},
			}},
			"securityContext": object{
				"runAsNonRoot":   true,
				"runAsUser":      podUser,
				"runAsGroup":     podUser,
				"fsGroup":        podUser,
				"seccompProfile": object{"type": "RuntimeDefault"},
			},
		},
	}
}
