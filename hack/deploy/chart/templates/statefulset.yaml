{{- $name := include "headroom.name" . }}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
{{- $redisPort := include "headroom.redisPort" . }}
{{- $recoverySeconds := .Values.recoverySeconds | default 3600 | int64 }}
{{- include "headroom.checkRelease" . }}
{{- include "headroom.checkVolumes" . }}
{{- include "headroom.checkScaleDown" . }}
{{- if gt (len (printf "%s-999.%s:4300" $name $service)) 120 }}{{ fail "a node's address would exceed 120 characters: shorten the release name" }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "headroom.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ int64 .Values.replicas }}
  # After a restart of all pods, a node may need the others to become ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "headroom.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "headroom.selector" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "headroom.config" . | sha256sum | quote }}
        kubectl.kubernetes.io/default-container: node
        {{- range $key, $value := mergeOverwrite (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9300") .Values.podAnnotations }}
        {{ quote $key }}: {{ include "headroom.string" $value | quote }}
        {{- end }}
    spec:
      # The hook, the handover, and the saving of the index. The hook of a surplus pod also waits until its
      # node is removed, for which it gets 30 days. The pod ends as soon as the node exits.
      terminationGracePeriodSeconds: {{ add 2592000 $recoverySeconds .Values.handoverSeconds 3600 }}
      serviceAccountName: {{ $name }}
      {{- include "headroom.podSettings" . | nindent 6 }}
      {{- $pods := dict "matchLabels" (include "headroom.selector" . | fromYaml) }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $apart }}}]
          {{- end }}
      {{- if .Values.zones }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: topology.kubernetes.io/zone, operator: In, values: {{ toJson .Values.zones }}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {{ toJson $pods }}}
      {{- end }}
      initContainers:
        # Only this container mounts the certificate authority.
        - name: init
          {{- include "headroom.container" . | nindent 10 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          args:
            - init-pod
            - --pod=$(POD)
            - --ca=/ca
            - --config=/config/node.yaml
            {{- if $redisPort }}
            {{- $redis := printf "%s-redis.%s" $name .Release.Namespace }}
            - --hosts=$(POD).{{ $service }},{{ $name }}-redis,{{ $redis }},{{ $redis }}.svc,{{ $redis }}.svc.cluster.local
            {{- end }}
            {{- with .Values.zones }}
            - --zones={{ join "," . }}
            - --machine=$(MACHINE)
            {{- end }}
          volumeMounts:
            - {name: pod, mountPath: /pod}
            - {name: ca, mountPath: /ca, readOnly: true}
            - {name: config, mountPath: /config, readOnly: true}
      containers:
        - name: node
          {{- include "headroom.container" . | nindent 10 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          args:
            - run
            - --config=/pod/headroom-data/node.yaml
            - --credentials=/pod/headroom-data/certs
            - --data-dir=/data
            - --listen=0.0.0.0:4300
            - --advertise=$(POD).{{ $service }}:4300
            - --seed={{ $service }}:4300
            - --http=0.0.0.0:9300
            {{- if not (include "headroom.keepsDrainTimeout" .) }}
            - --drain-timeout={{ int64 .Values.handoverSeconds }}s
            {{- end }}
          ports:
            - {name: headroom, containerPort: 4300, protocol: UDP}
            - {name: headroom-tcp, containerPort: 4300, protocol: TCP}
            - {name: http, containerPort: 9300, protocol: TCP}
            {{- if $redisPort }}
            - {name: redis, containerPort: {{ $redisPort }}, protocol: TCP}
            {{- end }}
          # /healthz responds while the node reads its devices or waits for other nodes, when a
          # restart would not help. The kubelet ends these two probes when the pod is deleted.
          # Without their own grace period, a hung node would get that of the pod.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: {{ div .Values.startupSeconds 5 }}
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: "/healthz?probe=pod", port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # A pod becomes ready when the cluster has recovered from its absence, which rolling updates
          # and evictions wait for. It then stays ready for as long as it serves.
          readinessProbe:
            httpGet: {path: "/readyz?probe=pod", port: http}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          # Replicas may be missing although all pods are ready, and some deletions ignore readiness.
          # Pods that are all deleted together find each other quiesced, and do not wait.
          # A surplus pod first waits until its node is removed.
          lifecycle:
            preStop:
              exec:
                command:
                  - headroom-node
                  - quiesce
                  - --credentials=/pod/headroom-data/certs
                  - --timeout=15s
                  - --unless-alone
                  - --unless-safe
                  - --wait={{ $recoverySeconds }}s
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: pod, mountPath: /pod, readOnly: true}
            {{- if $redisPort }}
            - {name: users, mountPath: /users, readOnly: true}
            {{- end }}
            {{- range $device, $_ := include "headroom.devices" (list . "Filesystem") | fromYaml }}
            - {name: dev-{{ $device }}, mountPath: /devices/{{ $device }}}
            {{- end }}
          {{- with include "headroom.devices" (list . "Block") | fromYaml }}
          volumeDevices:
            {{- range $device, $_ := . }}
            - {name: dev-{{ $device }}, devicePath: /devices/{{ $device }}}
            {{- end }}
          {{- end }}
      volumes:
        - name: pod
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        - name: config
          configMap: {name: {{ $name }}}
        - name: ca
          secret: {secretName: {{ include "headroom.caSecret" . | quote }}, defaultMode: 288} # 0440
        {{- if $redisPort }}
        - name: users
          secret: {secretName: {{ quote .Values.redis.usersSecret }}, defaultMode: 288}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size | quote }}}
    {{- range $device, $volume := .Values.devices }}
    - metadata:
        name: dev-{{ $device }}
      spec:
        accessModes: [ReadWriteOnce]
        volumeMode: {{ $volume.volumeMode | default "Block" }}
        {{- with $volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $volume.size | quote }}}
    {{- end }}
