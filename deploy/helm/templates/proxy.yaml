{{- $name := print (include "shardwright.name" .) "-proxy" }}
{{- $proxy := list $ "proxy" }}
{{- $values := .Values.proxy }}
{{- $kind := include "shardwright.proxyKind" . }}
{{- $config := include "shardwright.config" . | trim }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" $proxy | nindent 4 }}
data:
  shardwright.toml: | {{- $config | nindent 4 }}
{{- if $values.persistence.enabled }}
---
# A StatefulSet requires a headless Service.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" $proxy | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- include "shardwright.selector" $proxy | nindent 4 }}
  ports:
    - {name: peers, port: 3308, targetPort: peers}
{{- end }}
---
apiVersion: apps/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" $proxy | nindent 4 }}
spec:
  {{- if not $values.autoscaling.enabled }}
  replicas: {{ $values.replicas }}
  {{- end }}
  {{- if $values.persistence.enabled }}
  serviceName: {{ $name }}
  # Proxies do not depend on each other. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - metadata:
        name: history
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ $values.persistence.size | quote }}}
  {{- else }}
  # A pod is stopped only when its replacement is ready.
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  {{- end }}
  selector:
    matchLabels: {{- include "shardwright.selector" $proxy | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "shardwright.selector" $proxy | nindent 8 }}
        {{- with $values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ sha256sum $config | quote }}
        {{- with $values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "shardwright.pod" $proxy | nindent 6 }}
      {{- include "shardwright.spread" $proxy | nindent 6 }}
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      # The extra time is for rolling back what is left, and for deregistering.
      terminationGracePeriodSeconds: {{ add $values.shutdownDelaySeconds $values.shutdownTimeoutSeconds 15 }}
      containers:
        - name: proxy
          {{- include "shardwright.container" . | nindent 10 }}
          command: [/usr/bin/shardwright, proxy, --config=/etc/shardwright/config/shardwright.toml]
          env:
            # For `kubectl exec ... shardctl`.
            - {name: SHARDWRIGHT_ENDPOINT, value: "localhost:8080"}
            - {name: SHARDWRIGHT_TOKEN_FILE, value: /etc/shardwright/secrets/admin.token}
            - {name: SHARDWRIGHT_TLS_CA, value: /etc/shardwright/secrets/ca.crt}
            {{- with $values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: mysql, containerPort: 3306}
            - {name: peers, containerPort: 3308}
            - {name: admin, containerPort: 8080}
          {{- include "shardwright.probes" "admin" | nindent 10 }}
          resources: {{- toYaml $values.resources | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/shardwright/config, readOnly: true}
            - {name: secrets, mountPath: /etc/shardwright/secrets, readOnly: true}
            - {name: cache, mountPath: /var/lib/shardwright}
            - {name: spool, mountPath: /tmp}
            - {name: history, mountPath: /var/lib/shardwright-history}
            {{- with $values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: spool # large transactions of the change stream
          emptyDir: {}
        - name: cache
          emptyDir: {}
        {{- if not $values.persistence.enabled }}
        - name: history
          emptyDir: {sizeLimit: {{ $values.persistence.size | quote }}}
        {{- end }}
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: {{ include "shardwright.tlsSecret" $proxy }}
              - secret:
                  name: {{ include "shardwright.tlsSecret" (list $ "meta") }}
                  items: [{key: ca.crt, path: meta-ca.crt}]
              - secret:
                  name: {{ include "shardwright.tokenSecret" . }}
              - secret:
                  name: {{ .Values.shardAccount.passwordSecret }}
                  items: [{key: password, path: shard.password}]
              {{- with .Values.shardAccount.caSecret }}
              - secret:
                  name: {{ . }}
                  items: [{key: ca.crt, path: shard-ca.crt}]
              {{- end }}
        {{- with $values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" $proxy | nindent 4 }}
spec:
  maxUnavailable: 1
  # A proxy that is not ready takes no clients, and must not block the drain of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "shardwright.selector" $proxy | nindent 6 }}
{{- with $values.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" $proxy | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: {{ $kind }}, name: {{ $name }}}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .targetCPUUtilization }}}
  # Clients keep their connections, so load reaches a new pod slowly, and removing a pod makes them reconnect.
  behavior:
    scaleUp:
      policies: [{type: Pods, value: 2, periodSeconds: 120}]
    scaleDown:
      stabilizationWindowSeconds: 600
      policies: [{type: Pods, value: 1, periodSeconds: 300}]
{{- end }}
{{- end }}
