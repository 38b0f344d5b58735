{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "headroom.name" . }}
  {{- include "headroom.metadata" . | nindent 2 }}
spec:
  maxUnavailable: {{ include "headroom.string" .Values.podDisruptionBudget.maxUnavailable }}
  # A broken pod must not block a drain. One that is still catching up waits in its hook.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "headroom.selector" . | nindent 6 }}
{{- end }}
