{{/* The bytes of all device files on a node's volume. */}}
{{- define "headroom.deviceBytes" -}}
{{- $sum := 0 }}
{{- range .Values.namespaces }}
{{- if and . (index . "device-size") (not .device) }}
{{- $sum = add $sum (include "headroom.bytes" (index . "device-size")) }}
{{- end }}
{{- end }}
{{- $sum }}
{{- end }}

{{/*
The most bytes that a stopping node needs to save its indexes: half of its device files, but no
more than the three quarters of its memory that it uses for records.
*/}}
{{- define "headroom.indexBytes" -}}
{{- $memory := include "headroom.bytes" .Values.resources.limits.memory }}
{{- min (div (include "headroom.deviceBytes" .) 2) (div (mul $memory 3) 4) }}
{{- end }}

{{/* The most bytes that the logs need: twice the three quarters of the memory that a node uses for records. */}}
{{- define "headroom.logBytes" -}}
{{- $bytes := 0 }}
{{- range (include "headroom.config" . | fromYaml).namespaces }}
{{- $evicts := or (index . "evict-used") (eq (toString (index . "evict-policy")) "lru") }}
{{- if not (or .device $evicts (eq (toString (index . "memory-only")) "true")) }}
{{- $bytes = div (mul (include "headroom.bytes" $.Values.resources.limits.memory) 3) 2 }}
{{- end }}
{{- end }}
{{- $bytes }}
{{- end }}

{{/* The entries of devices with a volumeMode, as YAML. It takes a list of the context and the mode. */}}
{{- define "headroom.devices" -}}
{{- range $device, $volume := (first .).Values.devices }}
{{- if eq ($volume.volumeMode | default "Block") (last $) }}
{{ quote $device }}: true
{{- end }}
{{- end }}
{{- end }}

{{/* The bytes of a size that the API server returned. It writes 10.1Gi in thousandths, with an m. */}}
{{- define "headroom.quantityBytes" -}}
{{- if hasSuffix "m" . }}{{ div (trimSuffix "m" . | int64) 1000 }}{{ else }}{{ include "headroom.bytes" . }}{{ end }}
{{- end }}

{{/*
Fails unless the volumes can hold the devices. Helm renders all templates before it changes
anything, so a failure here leaves the ConfigMap as it is. `helm template` cannot look up objects,
and checks only the values.
*/}}
{{- define "headroom.checkVolumes" -}}
{{- $name := include "headroom.name" . }}
{{- $kubectl := printf "kubectl -n %s" .Release.Namespace }}
{{- $size := .Values.persistence.size }}
{{- $bytes := include "headroom.bytes" $size | int64 }}
{{- $devices := include "headroom.deviceBytes" . | int64 }}
{{- if ge $devices $bytes }}
{{- fail (printf "persistence.size %s must be larger than the device-size of all namespaces together" $size) }}
{{- end }}

{{- /* A path without a volume would fail only when the pod starts. */}}
{{- range (include "headroom.config" . | fromYaml).namespaces }}
{{- range regexFindAll "\"/devices/[^/\",]+" (toJson .device) -1 }}
{{- if not (hasKey ($.Values.devices | default dict) (base .)) }}{{ fail (printf "a namespace uses /devices/%s, which devices does not list" (base .)) }}{{ end }}
{{- end }}
{{- end }}

{{- $steps := list }}
{{- range until (int .Values.replicas) }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- $requested := .spec.resources.requests.storage }}
{{- $capacity := dig "status" "capacity" "storage" $requested . }}
{{- /* Some drivers grow the file system only when the pod restarts, which the upgrade causes. */}}
{{- range dig "status" "conditions" list . }}
{{- if and (eq .type "FileSystemResizePending") (eq .status "True") }}{{ $capacity = $requested }}{{ end }}
{{- end }}
{{- if ge $devices (include "headroom.quantityBytes" $capacity | int64) }}
{{- if ge $devices (include "headroom.quantityBytes" $requested | int64) }}
{{- $steps = append $steps (printf `%s patch pvc %s -p '{"spec":{"resources":{"requests":{"storage":"%s"}}}}'` $kubectl $claim $size) }}
{{- else }}
{{- $steps = append $steps (printf "# wait until %s has grown from %s to %s" $claim $capacity $requested) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Kubernetes rejects any change of a StatefulSet's volumeClaimTemplates. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $have := dict }}
{{- range .spec.volumeClaimTemplates }}
{{- $_ := set $have .metadata.name (list (include "headroom.quantityBytes" .spec.resources.requests.storage) (.spec.storageClassName | default "")) }}
{{- end }}
{{- $want := dict "data" (list (toString $bytes) ($.Values.persistence.storageClass | default "")) }}
{{- range $device, $volume := $.Values.devices }}
{{- $_ := set $want (print "dev-" $device) (list (include "headroom.bytes" $volume.size) ($volume.storageClass | default "")) }}
{{- end }}
{{- if not (deepEqual $have $want) }}
{{- $steps = append $steps (printf "%s delete statefulset %s --cascade=orphan # the pods keep running" $kubectl $name) }}
{{- end }}
{{- end }}
{{- if $steps }}
{{- fail (printf "Helm cannot change existing volumes, and has changed nothing. Do the following, then repeat this command:\n  %s" (join "\n  " $steps)) }}
{{- end }}
{{- end }}
