/**
 * Page for changing CPUs, memory, networks and disks. Both replicas need identical hardware, so this requires a restart.
 */
import { type ReactNode, useState } from "react";
import { findChangeTask, type ChangeTask } from "../../api/change-task.ts";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import type { Feed } from "../live-store.ts";
import { useFeed, useVm } from "../live.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { HardwareChangeSteps, HardwareChangeForm } from "../components/vm-change.tsx";
import { classOfFeeds, PageHead, summaryIfLive, formatMissingVm } from "../components/page-head.tsx";
import { TemplateChange } from "../components/template-change.tsx";
import type { VmAddress } from "../route.ts";

/** The task is removed from the VirtualMachine once it is protected again. The page retains it to show the last steps. */
type Finished = { readonly task: ChangeTask; readonly machineName: string };

/** While the VM has no ProtectedVM, only its task links it to the name in the URL. */
function findChanged(
  { namespace, name }: VmAddress,
  machines: readonly ClusterObject[],
  vm: ProtectedVmView | undefined,
  finished: Finished | undefined,
) {
  const machineName = finished?.machineName ?? (vm && virtualMachineNameOf(vm));
  const machine = machines.find(
    (each) =>
      each.metadata.namespace === namespace &&
      (each.metadata.name === machineName || findChangeTask(each)?.protection.name === name),
  );
  return { machineName, machine, task: (machine && findChangeTask(machine)) ?? finished?.task };
}

export function ChangePage(address: VmAddress): ReactNode {
  const { machine: view, feed } = useVm(address);
  const all = useFeed<ClusterObject>("VirtualMachine");
  const [finished, setFinished] = useState<Finished | undefined>();
  const vm = view?.vm;
  const { machineName, machine, task } = findChanged(address, all.objects, vm, finished);
  const renderBody = (): readonly [sentence: string, body?: ReactNode] => {
    if (feed.phase === "loading" || all.phase === "loading") {
      return ["Loading"];
    }
    if (machine !== undefined && task !== undefined) {
      const finish = (): void => {
        setFinished({ task: { ...task, isChanged: true }, machineName: machine.metadata.name });
      };
      return [
        "You can leave this page and continue later.",
        <HardwareChangeSteps machine={machine} task={task} vm={vm} onProtected={finish} />,
      ];
    }
    return vm === undefined ? [formatMissingVm(feed.phase)] : renderForm(vm, machine, all);
  };
  const [sentence, body] = renderBody();
  return (
    <div className={classOfFeeds(feed, all)}>
      <PageHead title={`Change ${address.name}`} description={sentence} of={address} />
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {all.phase === "refused" && machineName !== undefined && <FeedAlert feed={all} kind="VirtualMachine" />}
      {body}
    </div>
  );
}

function renderForm(
  vm: ProtectedVmView,
  machine: ClusterObject | undefined,
  all: Feed<unknown>,
): readonly [string, ReactNode?] {
  const sentence = "Both replicas need identical hardware, so a change requires one restart.";
  // A change recreates the protection, which would boot the VM here regardless of its source site.
  if ((vm.status?.recovery?.return?.phase ?? "CalledOff") !== "CalledOff") {
    return ["Its failback to the source site is in progress or complete, so it cannot be changed here."];
  }
  if (machine !== undefined) {
    return [sentence, <HardwareChangeForm machine={machine} vm={vm} />];
  }
  const hasTemplate = vm.spec?.virtualMachineTemplate !== undefined && vm.spec.recoverFrom === undefined;
  return hasTemplate
    ? [sentence, <TemplateChange vm={vm} />]
    : [summaryIfLive(all, "It has no VirtualMachine that could be changed.")];
}
