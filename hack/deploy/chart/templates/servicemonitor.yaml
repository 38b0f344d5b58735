{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "headroom.name" . }}
  {{- include "headroom.metadata" . | nindent 2 }}
    {{- range $key, $value := .Values.serviceMonitor.labels }}
    {{ quote $key }}: {{ include "headroom.string" $value | quote }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "headroom.selector" . | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval | quote }}
      # The node's metrics have a label named namespace, which Prometheus would otherwise rename.
      honorLabels: true
      # That hides the Kubernetes namespace, so the alerts need another label to tell releases of the same name apart.
      relabelings:
        - {action: replace, targetLabel: cluster, replacement: "{{ .Release.Namespace }}/{{ include "headroom.name" . }}"}
{{- end }}
