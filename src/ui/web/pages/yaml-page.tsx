/** The manifests of a protected VM and of its VirtualMachine, as one would keep them in Git. */
import type { ReactNode } from "react";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import { encodeManifest } from "../../core/manifests.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { useFeed, useVm } from "../live.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { ManifestBox } from "../components/manifest-box.tsx";
import { classOfFeeds, PageHead, formatMissingVm } from "../components/page-head.tsx";
import type { VmAddress } from "../route.ts";

export function YamlPage(address: VmAddress): ReactNode {
  const { machine, feed } = useVm(address);
  const title = `YAML of ${address.name}`;
  return (
    <div className={classOfFeeds(feed)}>
      <PageHead
        title={title}
        description={machine === undefined ? formatMissingVm(feed.phase) : "For kubectl apply, or for Git."}
        of={address}
      />
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {machine !== undefined && (
        <>
          <ManifestBox label={title} objects={[encodeManifest(machine.vm)]} />
          <VirtualMachineManifest vm={machine.vm} />
        </>
      )}
    </div>
  );
}

function VirtualMachineManifest({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const machine = useFeed<ClusterObject>("VirtualMachine").objects.find(
    ({ metadata }) => metadata.namespace === vm.metadata.namespace && metadata.name === virtualMachineNameOf(vm),
  );
  return (
    machine !== undefined && (
      <section className="tw-section" aria-labelledby="machine">
        <h2 id="machine">Its VirtualMachine</h2>
        <p>
          As it is without protection. A tool that applies it from Git has to leave spec.runStrategy and spec.template
          alone while it is protected.
        </p>
        <ManifestBox label={`YAML of VirtualMachine ${machine.metadata.name}`} objects={[encodeManifest(machine)]} />
      </section>
    )
  );
}
