{{/* The remedies that several policies name. Those of the programs are in src/api/remedies.ts. They must not contain quotes. */}}

{{- define "twinrun.remedy.resize" -}}
for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or spec.hardware of the ProtectedVM
{{- end }}

{{- define "twinrun.remedy.stoppedChange" -}}
{{ include "twinrun.remedy.resize" . }}; for other changes, stop the VM (kubectl twinrun stop), change it, and start it again
{{- end }}

{{- define "twinrun.remedy.unprotectedChange" -}}
{{ include "twinrun.remedy.resize" . }}; other changes need kubectl twinrun unprotect
{{- end }}

{{- define "twinrun.remedy.copy" -}}
use kubectl twinrun snapshot and restore, or copy its disks with kubectl twinrun export
{{- end }}
