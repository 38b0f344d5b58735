{{/* The name of all objects. A StatefulSet's name may have 52 characters. */}}
{{- define "headroom.name" -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" .Release.Name) }}
{{- fail "the release name becomes a Service name: begin it with a letter, and use no dots" }}
{{- end }}
{{- if contains "headroom" .Release.Name }}{{ .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else }}{{ printf "%s-headroom" .Release.Name | trunc 52 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "headroom.selector" -}}
app.kubernetes.io/name: headroom
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "headroom.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "headroom.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "headroom.caSecret" -}}
{{ .Values.existingCASecret | default (printf "%s-ca" (include "headroom.name" .)) }}
{{- end }}

{{/*
A scalar as text. Helm reads every number in a values file as a float, and would print 20261226 as
2.0261226e+07. From 2^53 on, a float has lost digits.
*/}}
{{- define "headroom.string" -}}
{{- if kindIs "float64" . }}
{{- if or (ge . 9007199254740992.0) (le . -9007199254740992.0) }}{{ fail (printf "the number %v has too many digits: put it in quotes" .) }}{{ end }}
{{- toJson . }}
{{- else if not (kindIs "invalid" .) }}{{ . }}
{{- end }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "headroom.podSettings" -}}
enableServiceLinks: false
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- range $key, $value := . }}
  {{ quote $key }}: {{ include "headroom.string" $value | quote }}
  {{- end }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- range . }}
  - {{ set (deepCopy .) "value" (include "headroom.string" .value) | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "headroom.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (include "headroom.string" .Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
workingDir: /pod
terminationMessagePolicy: FallbackToLogsOnError
env:
  - name: POD
    valueFrom:
      fieldRef: {fieldPath: metadata.name}
  - name: MACHINE
    valueFrom:
      fieldRef: {fieldPath: spec.nodeName}
  - {name: HEADROOM_STATEFULSET, value: {{ .Release.Namespace }}/{{ include "headroom.name" . }}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The bytes of a size such as 8GiB, 10Gi or 500G. */}}
{{- define "headroom.bytes" -}}
{{- $units := dict "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "KI" 1024 "MI" 1048576 "GI" 1073741824 "TI" 1099511627776 }}
{{- $unit := regexFind "[KMGT]I?" (upper (toString .)) }}
{{- mulf (regexFind "^[0-9.e+]+" (toString .)) (get $units $unit | default 1) | int64 }}
{{- end }}

{{/*
The port for Redis clients, or empty if they are not served. The templates repeat the defaults of redis,
because `helm upgrade --reuse-values` keeps the defaults of the installed chart, which may have none.
*/}}
{{- define "headroom.redisPort" -}}
{{- if (.Values.redis).enabled }}{{ .Values.redis.port | default 6379 | int64 }}{{ end }}
{{- end }}

{{/* The node's settings for Redis clients. Listening on all interfaces makes cluster mode announce the pod's DNS name. */}}
{{- define "headroom.redisConfig" -}}
{{- if hasKey .Values.config "redis-protocol" }}{{ fail "config.redis-protocol: set redis.enabled and redis.usersSecret instead" }}{{ end }}
{{- with include "headroom.redisPort" . }}
{{- range list "client-protocol-tls" "client-protocol-users" }}
{{- if hasKey $.Values.config . }}{{ fail (printf "config.%s: set redis.tls and redis.usersSecret instead" .) }}{{ end }}
{{- end }}
{{- if not $.Values.redis.usersSecret }}{{ fail "redis.usersSecret: name a Secret whose key `users` has NAME:PASSWORD lines" }}{{ end }}
redis-protocol: 0.0.0.0:{{ . }}
client-protocol-tls: {{ ne (toString $.Values.redis.tls) "false" }}
client-protocol-users: /users/users
{{- end }}
{{- end }}

{{/* The configuration file of all nodes. */}}
{{- define "headroom.config" -}}
{{- range list "namespaces" "node-id" "listen" "advertise" "seeds" "http" "data-dir" "credentials" "rack" }}
{{- if hasKey $.Values.config . }}{{ fail (printf "config.%s: the chart sets this key" .) }}{{ end }}
{{- end }}
{{- $namespaces := list }}
{{- range $name, $keys := .Values.namespaces }}
{{- if not (kindIs "invalid" $keys) }}
{{- $n := dict "name" $name }}
{{- range $key, $value := $keys }}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $n $key $value }}{{ end }}
{{- end }}
{{- if and (hasKey $n "device-size") (not (hasKey $n "device")) }}
{{- $_ := set $n "device" (printf "/data/%s.dev" $name) }}
{{- end }}
{{- $namespaces = append $namespaces $n }}
{{- end }}
{{- end }}
{{- toYaml (merge (dict "namespaces" $namespaces) .Values.config) }}
{{- include "headroom.redisConfig" . }}
{{- end }}

{{/*
Not empty if config.drain-timeout limits the handover instead of handoverSeconds. That needs a
namespace that is in memory or states `consistency: strong`.
*/}}
{{- define "headroom.keepsDrainTimeout" -}}
{{- if hasKey .Values.config "drain-timeout" }}
{{- range (include "headroom.config" . | fromYaml).namespaces }}
{{- if or (not .device) (eq (toString .consistency) "strong") }}true{{ end }}
{{- else }}true
{{- end }}
{{- end }}
{{- end }}

{{/*
Fails if the image or a pod is older than 0.10. Pods have the variable HEADROOM_STATEFULSET if both
their chart and their image are 0.10 or later. `helm template` cannot check the pods.
*/}}
{{- define "headroom.checkRelease" -}}
{{- $name := include "headroom.name" . }}
{{- $tag := include "headroom.string" .Values.image.tag }}
{{- if regexMatch "^v?0\\.[1-9]($|[^0-9])" $tag }}
{{- fail (printf "image.tag: this chart needs an image of 0.10 or later: change the tag, or use chart 0.10 for %s" $tag) }}
{{- end }}
{{- range until (int .Values.replicas) }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) }}
{{- if and $pod (not (contains "HEADROOM_STATEFULSET" (toJson $pod.spec))) }}
{{- fail (printf "pod %s has a chart or an image older than 0.10: first upgrade all pods to chart and image 0.10, or stop the whole cluster with `kubectl -n %s delete statefulset %s --cascade=foreground`, which loses the records in memory" $pod.metadata.name $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Fails if a scale-down could not finish. `helm template` cannot check that. */}}
{{- define "headroom.checkScaleDown" -}}
{{- $name := include "headroom.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $pod := lookup "v1" "Pod" .Release.Namespace (printf "%s-%d" $name $replicas) }}
{{- if and $replicas $pod }}
{{- range (include "headroom.config" . | fromYaml).namespaces }}
{{- if lt $replicas (index . "replication-factor" | default 2 | int) }}
{{- fail (printf "replicas: too few nodes would stay for namespace %s: lower its replication-factor in an upgrade of its own first" .name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
