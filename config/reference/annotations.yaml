# The source of docs/reference/annotations.md. Each key under twinrun.dev/ has the format of its value and a description.

Node annotations:
  introduction: Cluster administrators set these on Nodes.
  keys:
    replication-links:
      - NAME=ADDRESS,...
      - >-
        The node's replication links. The first one that works carries the data.
        See docs/guides/replication-network.md. Default: the node's InternalIP.
    replication-mib-per-second:
      - NUMBER
      - >-
        The total bandwidth of the node's replication links. VMs that exceed their share are throttled. Default: the
        highest measured rate, without throttling.
    uplinks:
      - INTERFACE,...
      - >-
        The interfaces over which clients reach the VMs. While one is down, VMs switch over to their other node.
        Default: the chart value `agent.uplinks`, or else the physical ports of each VM's bridges.
    ignore-hardware:
      - COMPONENT,...
      - Components whose faults are not reported and move no VM, such as `disk/sdc`, or `fan` for all fans.
    maintenance:
      - TEXT
      - >-
        Puts the node in maintenance, so that the operator moves VMs off it. The value is a reason. The `maintenance`
        command writes JSON with the user, time and reason, and also cordons the node.

ProtectedVM requests:
  introduction: >-
    Set one of these annotations on a ProtectedVM to request an action. The operator removes it when the action is done
    or refused, and records the result in an event.
  keys:
    switchover-to:
      - NODE
      - Switches the VM over to this node.
    failover-from:
      - NODE
      - Kills QEMU on this node, so that the VM fails over to the standby.
    start:
      - "true"
      - Boots a VM that has shut down, or was stopped through its VirtualMachine. Refused while `spec.runState` is `Stopped`.
    restart:
      - TEXT
      - Shuts the VM down, and boots it in new pods. Needs a new value each time.
    force-stop:
      - "true"
      - Powers off a VM that is being stopped or restarted, without waiting for its guest OS.
    stop-until-reboot:
      - JSON
      - Keeps the VM stopped until its nodes have rebooted, or until a time. Set it with `stop --all`, and remove it to start the VM.
    reset:
      - TEXT
      - Reboots the VM at once, like a reset button. Needs a new value each time.
    resume:
      - "true"
      - Resumes a VM that was paused through KubeVirt.
    force-owner:
      - JSON
      - >-
        Makes a node the VM's owner against the quorum, at the risk of split brain. Set it with `failover
        --force-owner`.
    clear-faults:
      - TEXT
      - Returns isolated components to service. The value is `all`, `COMPONENT`, `NODE` or `NODE/COMPONENT`.
        `all` also resumes automatic work after a switchover rebooted the VM.

ProtectedVM annotations:
  introduction: Users set these on a ProtectedVM, directly or through a command.
  keys:
    allow-restart:
      - "true"
      - Allows one restart of a running VM in order to protect it.
    allow-network-loss:
      - "true"
      - Accepts that a network of the VM does not follow it to the other node.
    try-again:
      - TIMESTAMP
      - >-
        Retries live protection after a refusal. Use the value of `status.liveProtection.since`.
        After `StartFailed`, use the `lastTransitionTime` of the condition `Stalled`.
    full-resync:
      - TEXT
      - Each new value requests a full resync. The VM keeps running, but is unprotected until the resync is complete.
    verify:
      - TEXT
      - Each new value requests a comparison of the standby with the primary. The result is in `status.verification`.
    check-volumes:
      - JSON
      - Written by `kubectl twinrun replace-server NODE`. Requests a check of a stopped VM's volumes on one node, without a boot.
    snapshot-request:
      - JSON
      - Written by `kubectl twinrun snapshot NAME` and `restore`. The operator moves it to `status.snapshots.request`.
    release-volumes:
      - JSON
      - Releases retired volumes, by the UIDs of their claims. The operator moves it to `status.volumeRelease`.
    discard-disks:
      - "true"
      - >-
        Lets a deletion proceed although the remaining claims lack the VM's latest writes. Those writes are lost. If a
        copy into the claims was in progress, their earlier content is lost too.
    keep-vm:
      - "true"
      - >-
        Turns a VM from a template into a VirtualMachine with its disks when the ProtectedVM is deleted. A running VM is
        restarted. It is in effect once `status.convertsTo` is present.
    restart-on-release:
      - "true"
      - Restarts a running, adopted VirtualMachine when the ProtectedVM is deleted.
    overwrite-virtual-machine:
      - UID
      - Lets the VirtualMachine with this UID replace a deleted, adopted one. Its disks are overwritten.
    return:
      - TEXT
      - >-
        `true` requests the failback of a recovered VM, and removing it requests cancellation. `abandon` declares that
        the vault is lost and that the VM runs at no other site. It ends a failback, or lets a superseded VM resume without
        its DRPolicy. The operator then removes it.
    recovery-asked-by:
      - USER
      - >-
        The user who requests a site failover or failback, for the vault's records. It must be your own user name. The
        operator removes it once the vault has it.

Other objects:
  introduction: Cluster administrators set these.
  keys:
    may-recover:
      - SITE:NAMESPACE,...
      - >-
        Namespace annotation. The sources whose VMs may be recovered into this namespace. Either part may be `*`, and an
        entry without a site applies to all sites.
    recovery-secrets:
      - NAME,...
      - Namespace annotation. The Secrets that the monitoring probes of VMs recovered into this namespace may use.
    expand-claims:
      - true or false
      - >-
        StorageClass annotation. With `false`, disks on Filesystem volumes grow without their claims. That is the default only for
        local-path. See docs/guides/resize.md.
    speedups:
      - "off"
      - >-
        Annotation of a VM's template. Turns the shim's speed-ups off from the next restart. With `all`, they are used even on an
        untested QEMU. See docs/troubleshooting/symptoms.md.
    allow-stale:
      - "true"
      - Label of a snapshot, clone or export. Allows the copy of a stale claim. See docs/guides/backup-restore.md.
    allow-delete:
      - "true"
      - >-
        Label that allows the deletion of the VMI or pod in which a VM runs, of a ProtectedVM, of its VirtualMachine, claims and
        namespace, or of the vault's namespace. See docs/guides/unprotect.md.
    rotate-authority:
      - TEXT
      - Annotation of a CA Secret. Any value starts a CA rotation. See docs/guides/certificates.md.
    restored:
      - TEXT
      - >-
        Label of a ProtectedVM or VirtualMachine that comes from a backup by another product than Velero. Only a user who may
        create GuestPairs can restore them. See docs/guides/backup.md.

Managed labels:
  introduction: Twinrun sets these labels. You can select by them, but do not change them.
  keys:
    guest:
      - NAME
      - On every object created for a VM, and also an annotation of its VMIs. The VM's internal name.
    endpoint:
      - NAME
      - On the launcher pod of a VM that was created from a template. Services select the primary by it.
    hook:
      - plugin
      - On a VMI that an earlier release started with `hook.mode=Plugin`. New replicas do not inherit it.
    recovery-test:
      - TEXT
      - On the pod of a recovery test. The NetworkPolicy that isolates the test selects it.
    smoke-test:
      - "true"
      - On the temporary ProtectedVM of the smoke test.
    vault-site:
      - SITE
      - On the Secret with a site's credentials for the vault.
    etcd-member:
      - NUMBER
      - On the workload and pod of an etcd member. The member's index.

Managed annotations:
  introduction: Twinrun stores its own state in these annotations. Do not change them.
  keys:
    id:
      - NAMESPACE/NAME/ID
      - On a ProtectedVM. Identifies an object that was restored before its GuestPair.
    replicas:
      - JSON
      - On a ProtectedVM. Its replicas and their last owner, from which a restore rebuilds the GuestPair. Do not store it in Git.
    last-override:
      - JSON
      - On a ProtectedVM. The last quorum override that was carried out.
    pinned-machine:
      - JSON
      - On a GuestPair. The template and the hardware description of the running VM, from which new replicas are created.
    notes:
      - JSON
      - On a GuestPair. The operator's state between reconciliations.
    mac-addresses:
      - TEXT
      - On a GuestPair. The VM's MAC addresses on Multus networks.
    settled-for:
      - TEXT
      - On a GuestPair. The node maintenance for which this VM needs no further move.
    smoke-test-passed:
      - TIME
      - On the ServiceAccount `twinrun-operator`. When the smoke test last passed. Until it has, `install` runs it.
    last-restart:
      - TEXT
      - On a ProtectedVM. The last value of `twinrun.dev/restart`, which is ignored if it is set again.
    last-reset:
      - TEXT
      - On a ProtectedVM. The last value of `twinrun.dev/reset`, which is ignored if it is set again, or a note on a delayed reset.
    power-error:
      - TEXT
      - On a ProtectedVM. Why a start, restart or reset was refused.
    primary-node:
      - NODE
      - On an adopted VirtualMachine. The node that runs the VM; absent while none does.
    primary-vmi:
      - NAMESPACE/NAME
      - On an adopted VirtualMachine. The VMI that runs the VM.
    original:
      - JSON
      - On an adopted VirtualMachine. The merge patch that undoes the adoption.
    deferred-edit:
      - JSON
      - On an adopted VirtualMachine while KubeVirt creates its VMI. The merge patch that restores an edit which waits for a restart.
    without-edit:
      - "true"
      - On a VMI that was created while such an edit was taken out of the template.
    resized:
      - JSON
      - On an adopted VirtualMachine. The overrides from `spec.hardware` that it has, and how to undo them.
    conversion:
      - JSON
      - On a VirtualMachine that `keep-vm` creates, until it may start. Its claims and its final run strategy.
    added-for:
      - TEXT
      - On a claim. The GuestPair of the VM to which a resize added this disk.
    copy-of:
      - TEXT
      - On a claim. The UID of the attached claim whose copy it receives.
    requested-storage:
      - TEXT
      - On a claim. The request that the operator has set to grow a disk, and may lower again.
    encryption-secret:
      - NAME
      - On the vault's claim. The Secret with the key of its snapshots. The operator generates no key for such a claim.
    held-at:
      - TIMESTAMP
      - On a VirtualMachine before its adoption. From this time, only the operator starts it.
    start-on-release:
      - TEXT
      - On a VirtualMachine whose first start under protection failed, and whose run strategy is `Manual`, until it runs again.
    halted:
      - TEXT
      - On a VirtualMachine that is stopped before it is released from protection.
    original-strategy:
      - JSON
      - On a stopped VirtualMachine whose protection is ending. The run strategy that it gets back if it is started meanwhile.
    change:
      - JSON
      - On a VirtualMachine. The protection settings that a console before 0.3.0 saved for a hardware change. Twinrun ignores it.
    protected-vm:
      - NAMESPACE/NAME
      - On a VMI. Its ProtectedVM.
    started-as:
      - TEXT
      - On a VMI. Determines whether QEMU boots the VM or waits for its state.
    running-machine:
      - TEXT
      - On a VMI, and on the template of a running adopted VM. The virtual hardware of the running VM, which the VMI must match.
    cpu:
      - TEXT
      - On a VMI. The CPU model of both replicas, and the features that are enabled (`+`) and disabled (`-`).
    tsc-frequency:
      - NUMBER
      - On a VMI. The TSC frequency of the running VM in Hz, which overrides KubeVirt's value.
    cd-drive:
      - TEXT
      - On a VMI. The hook adds the drive whose CD changes while the VM runs.
    mac-translation:
      - TEXT
      - On a VMI. For each interface on OVN, the MAC addresses of the VM, of its port, that it advertises, and of the other port.
    hook-image:
      - TEXT
      - On a VMI. The hook image that it was created with. A VMI with another image is renewed.
    trial:
      - TEXT
      - A label on a trial VMI. The UID of the standby whose successor it stands for.
    standby:
      - "true"
      - On a launcher pod that was observed as a paused standby.
    withheld-labels:
      - KEY=VALUE,...
      - On a launcher pod. The labels that were removed to take it out of Services.
    fetched:
      - TEXT
      - On a DataVolume that is downloaded instead of created empty.
    import-of:
      - TEXT
      - On a claim. The image that it was created for, so that no other import overwrites it.
    imported:
      - TEXT
      - On a claim. Set to the same value when the import is complete.
    volume:
      - NAME
      - On an import or export pod. The claim that it mounts.
    recovered-from:
      - TEXT
      - On recovered claims and VirtualMachines. The source VM, the recovery point and the ProtectedVM.
    source-protection:
      - JSON
      - On a manifest in the vault. The mode, start order, run strategy and monitoring at the source site.
    removed-with-server:
      - JSON
      - On a PersistentVolume. What an interrupted `replace-server` has left to do.
    issued-for:
      - TEXT
      - On a certificate Secret. The identity that the certificate was issued for.
    signing-since:
      - TIMESTAMP
      - On a CA Secret. When the current CA began to sign.
    quorum-record:
      - JSON
      - On a Lease. A VM's quorum record, with `quorum.store=lease`.
    quorum:
      - JSON
      - On the operator's Lease. The nodes and readiness of the quorum's members, for `maintenance`.
    user:
      - USER
      - On a Lease. The user who has a VM's VNC or serial console open.
    recipe:
      - HASH
      - On a prober pod. The hash of its immutable settings.
    agent-memory:
      - SIZE
      - On the PodTemplate of the placeholder pods. The memory that the agent's pod requests itself.
    template-hash:
      - HASH
      - On a placeholder pod. The hash of its PodTemplate.
    configuration:
      - HASH
      - On a web console pod. The hash of its configuration, so that a change replaces the pod.
