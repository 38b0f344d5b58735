{{/*
Not empty while pods of chart 0.7 or earlier exist. Their readiness probe fails on all pods whenever
one is replaced, so nothing may act on it yet. `helm template` cannot look up objects, and needs the
value legacyPods.
*/}}
{{- define "headroom.hasLegacyPods" -}}
{{- if .Values.legacyPods }}true{{ end }}
{{- range until (int .Values.replicas) }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" (include "headroom.name" $) .) }}
{{- if contains "check=redundant" (toJson $pod.spec) }}true{{ end }}
{{- end }}
{{- end }}

{{/*
The partition at which the Job NAME-update begins, or empty if the update needs no Job. From 1.37 on,
Kubernetes deletes all unready pods of an old revision at once, unless they are below the partition.
*/}}
{{- define "headroom.partition" -}}
{{- $deletesUnready := semverCompare ">=1.37.0-0" .Capabilities.KubeVersion.Version }}
{{- if or .Values.legacyPods (and $deletesUnready (include "headroom.hasLegacyPods" .)) }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "headroom.name" .) }}
{{- if contains "probe=pod" (toJson $set.spec) }}
{{- /* An earlier upgrade has begun. */}}
{{- dig "spec" "updateStrategy" "rollingUpdate" "partition" 0 $set | default "" }}
{{- else }}
{{- int64 .Values.replicas }}
{{- end }}
{{- end }}
{{- end }}

{{/* Not empty if the image's tag is that of release 0.7 or earlier. */}}
{{- define "headroom.hasLegacyImage" -}}
{{- if regexMatch "^v?0\\.[1-7]($|[^0-9])" (include "headroom.string" .Values.image.tag) }}true{{ end }}
{{- end }}

{{/* Not empty unless the image's tag is that of release 0.9 or earlier, whose nodes ignore the size of the StatefulSet. */}}
{{- define "headroom.followsSize" -}}
{{- if not (regexMatch "^v?0\\.[1-9]($|[^0-9])" (include "headroom.string" .Values.image.tag)) }}true{{ end }}
{{- end }}
