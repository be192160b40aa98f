{{- /*
Bootstraps the metadata service once, and adds new nodes on later runs.

This is not a hook: with --wait, Helm runs post-install hooks only when all pods are ready, and none is ready
before this Job has run. A Job cannot be changed, so its name depends on the revision and on its own spec;
tools that only render the chart always see revision 1.
*/ -}}
{{- define "shardwright.initJob" -}}
backoffLimit: 10
template:
  metadata:
    labels:
      {{- include "shardwright.selector" (list $ "init") | nindent 6 }}
      {{- with .Values.meta.podLabels }}{{ toYaml . | nindent 6 }}{{ end }}
    {{- with .Values.meta.podAnnotations }}
    annotations: {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    restartPolicy: Never
    {{- include "shardwright.pod" (list $ "meta") | nindent 4 }}
    containers:
      - name: init
        {{- include "shardwright.container" . | nindent 8 }}
        command:
          - /usr/bin/shardctl
          - cluster
          - init
          {{- range $i, $address := include "shardwright.metaEndpoints" . | splitList " " }}
          - --node={{ add1 $i }}={{ $address }}
          {{- end }}
          - --cluster-token-file=/etc/shardwright/secrets/cluster.token
          - --cluster-ca=/etc/shardwright/secrets/ca.crt
          - --wait=300s
        resources:
          requests: {cpu: 50m, memory: 64Mi}
          limits: {cpu: 500m, memory: 128Mi}
        volumeMounts:
          - {name: secrets, mountPath: /etc/shardwright/secrets, readOnly: true}
    volumes:
      - name: secrets
        projected:
          defaultMode: 288 # 0440
          sources:
            - secret:
                name: {{ include "shardwright.tlsSecret" (list $ "meta") }}
                items: [{key: ca.crt, path: ca.crt}]
            - secret:
                name: {{ include "shardwright.tokenSecret" . }}
                items: [{key: cluster.token, path: cluster.token}]
{{- end }}
{{- $spec := include "shardwright.initJob" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "shardwright.name" . }}-init-{{ print .Release.Revision $spec | sha256sum | trunc 8 }}
  labels: {{- include "shardwright.labels" (list $ "init") | nindent 4 }}
spec: {{- $spec | nindent 2 }}
