{{- $name := print (include "shardwright.name" .) "-meta" }}
{{- $meta := list $ "meta" }}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int }}
{{- if lt (int .Values.meta.replicas) $running }}
{{- fail (printf "meta.replicas: going from %d to %d nodes could cost the metadata service its majority. Remove the highest ids with `shardctl cluster remove`, run `kubectl scale statefulset %s --replicas %[2]d`, then upgrade again" $running (int .Values.meta.replicas) $name) }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" $meta | nindent 4 }}
spec:
  clusterIP: None
  # A node becomes ready only after it has reached the others.
  publishNotReadyAddresses: true
  selector: {{- include "shardwright.selector" $meta | nindent 4 }}
  ports:
    - {name: meta, port: 7001, targetPort: meta}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" $meta | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.meta.replicas }}
  # The ordinal is the node id, and ids start at 1.
  ordinals: {start: 1}
  # No node is ready without a majority. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "shardwright.selector" $meta | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "shardwright.selector" $meta | nindent 8 }}
        {{- with .Values.meta.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.meta.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "shardwright.pod" $meta | nindent 6 }}
      {{- include "shardwright.spread" $meta | nindent 6 }}
      containers:
        - name: meta
          {{- include "shardwright.container" . | nindent 10 }}
          # Never --init: a node that had lost its volume would bootstrap a second service.
          command:
            - /usr/bin/shardwright
            - meta
            - --id=$(POD_INDEX)
            - --dir=/var/lib/shardwright/meta
            - --listen=0.0.0.0:7001
            - --advertise=$(POD_NAME).{{ include "shardwright.metaDomain" . }}:7001
            - --token-file=/etc/shardwright/secrets/cluster.token
            - --tls-cert=/etc/shardwright/secrets/tls.crt
            - --tls-key=/etc/shardwright/secrets/tls.key
            - --tls-ca=/etc/shardwright/secrets/ca.crt
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
          ports:
            - {name: meta, containerPort: 7001}
          {{- include "shardwright.probes" "meta" | nindent 10 }}
          resources: {{- toYaml .Values.meta.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/shardwright}
            - {name: secrets, mountPath: /etc/shardwright/secrets, readOnly: true}
      volumes:
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: {{ include "shardwright.tlsSecret" $meta }}
              - secret:
                  name: {{ include "shardwright.tokenSecret" . }}
                  items: [{key: cluster.token, path: cluster.token}]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.meta.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.meta.storage.size | quote }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "shardwright.labels" $meta | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "shardwright.selector" $meta | nindent 6 }}
