/** Follows ProtectedVMs together with the operator's health: when the operator dies, no object changes, but every status does. */
import { maskVm, type OperatorOutage } from "../../../cluster/core/objects/operator-outage.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { OPERATOR_CHECK_MS, readOperatorOutage } from "../../../cluster/informers/operator-health.ts";
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import { keyOf } from "../../../platform/kube/kube-object.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import { type FollowOptions, followObjects } from "./follow.ts";
import { kinds, listObjects, type Session } from "./session.ts";

type FollowedVms = Pick<FollowOptions<ProtectedVmView>, "scope" | "onFirst"> & {
  readonly onChange: (change: { readonly key: string; readonly after: ProtectedVmView | undefined }) => void;
};

/** Runs until ^C. */
export async function followVerifiedVms(session: Session, { scope, onFirst, onChange }: FollowedVms): Promise<void> {
  const kind = kinds.protectedVm;
  const vms = new Map<string, ProtectedVmView>();
  let outage: OperatorOutage | undefined;
  const checkOperator = async (known: readonly ProtectedVmView[]): Promise<void> => {
    const before = outage;
    outage = await readOperatorOutage(session, known);
    if (outage?.message === before?.message) {
      return;
    }
    if (outage !== undefined) {
      session.terminal.log(`Warning: ${outage.message}`);
    }
    for (const [key, vm] of vms) {
      onChange({ key, after: maskVm(vm, outage) });
    }
  };
  await checkOperator(await listObjects<ProtectedVmView>(session, kind, scope));
  const ended = new AbortController();
  const following = followObjects<ProtectedVmView>(session, {
    kind,
    scope,
    onFirst: (first) => {
      first.forEach((vm) => vms.set(keyOf(vm.metadata), vm));
      onFirst(first.map((vm) => maskVm(vm, outage)));
    },
    onChange: ({ key, after }) => {
      if (after === undefined) {
        vms.delete(key);
      } else {
        vms.set(key, after);
      }
      onChange({ key, after: after && maskVm(after, outage) });
    },
  }).finally(() => {
    ended.abort();
  });
  await Promise.all([following, repeatUntil(ended.signal, () => checkOperator([...vms.values()]))]);
}

async function repeatUntil(signal: AbortSignal, check: () => Promise<void>): Promise<void> {
  await sleep(OPERATOR_CHECK_MS, signal);
  while (!signal.aborted) {
    await check().catch((error: unknown) => {
      if (!hasKubeCode(error, "Aborted")) {
        throw error;
      }
    });
    await sleep(OPERATOR_CHECK_MS, signal);
  }
}
