/** A form that creates objects in two steps. The first runs doctor and a server-side dry run, and shows a preview. */
import { type ReactNode, useRef, useState } from "react";
import { GROUP } from "../../../api/custom-resource.ts";
import type { Finding, FindingGroup } from "../../doctor/core/findings.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { messageOf } from "../../../lib/failure.ts";
import { navigate, useConsole, useMissingPermission } from "../live.tsx";
import { createFormObject, type NewObject } from "../new-objects.ts";
import { type PageRef, formatRoutePath } from "../route.ts";
import { call } from "../api-client.ts";
import { Button } from "./button.tsx";
import { FindingList } from "./finding-list.tsx";
import { CheckboxField } from "./form-controls.tsx";
import { ManifestBox } from "./manifest-box.tsx";
import { AlertBox } from "./alert-box.tsx";
import { ConfirmDialog } from "./confirm-dialog.tsx";
import type { ConfirmationPrompt } from "../../../lib/confirmation.ts";

type DraftFormProps = {
  /** Validates the fields and displays their errors. */
  readonly validate: () => boolean;
  /** The objects to create, in order. */
  readonly objects: readonly NewObject[];
  /** The ProtectedVM for doctor to check. Omitted for a VM that is not in this cluster yet. */
  readonly vmToCheck?: NewObject;
  readonly submitLabel: string;
  /** A final confirmation, for actions where a mistake would lose data. */
  readonly confirmation?: ConfirmationPrompt | undefined;
  readonly refusal?: string | undefined;
  /** The page to open afterwards. */
  readonly redirectTo: PageRef;
  readonly children: ReactNode;
};

/** `draft` is the serialized objects. The result applies only while they are unchanged. */
type CheckResult = { readonly draft: string; readonly findings?: readonly Finding[]; readonly problem?: string };

function useDraft({ objects, vmToCheck, redirectTo }: DraftFormProps) {
  const { cluster, clusters } = useConsole();
  const draft = JSON.stringify(objects);
  const [result, setResult] = useState<CheckResult>({ draft: "" });
  /** An object that was created before a later one failed is skipped on retry. */
  const created = useRef(new Set<string>());
  const isPending = (object: NewObject): boolean => !created.current.has(JSON.stringify(object));
  const check = async (): Promise<void> => {
    for (const object of objects.filter(isPending)) {
      await createFormObject(cluster, object, true);
    }
    const { systemNamespace } = clusters;
    const { groups } =
      vmToCheck === undefined
        ? { groups: [] }
        : await call<{ readonly groups: readonly FindingGroup[] }>({
            verb: "examine",
            cluster,
            systemNamespace,
            draft: vmToCheck,
          });
    const findings = groups
      .flatMap((group) => group.findings)
      .filter(({ level }) => level !== "ok" && level !== "unknown");
    setResult({ draft, findings });
  };
  const create = async (): Promise<void> => {
    for (const object of objects.filter(isPending)) {
      await createFormObject(cluster, object, false);
      created.current.add(JSON.stringify(object));
    }
    navigate(formatRoutePath({ cluster, page: redirectTo }));
  };
  const fail = (error: unknown): void => {
    const createdNotes = objects
      .filter((object) => !isPending(object))
      .map(({ kind, metadata }) => ` ${kind} ${metadata.name} was created, and stays stopped until it is protected.`);
    setResult({ draft, problem: `${toSentence(messageOf(error))}${createdNotes.join("")}` });
  };
  const { findings, problem }: Partial<CheckResult> = result.draft === draft ? result : {};
  return { findings, problem, check, create, fail };
}

export function DraftForm(props: DraftFormProps): ReactNode {
  const { validate, objects, submitLabel, confirmation, children } = props;
  const { findings, problem, check, create, fail } = useDraft(props);
  const [isBusy, setBusy] = useState(false);
  const [isConfirming, setConfirming] = useState(false);
  const [force, setForce] = useState("");
  const refusal = useRefusal(props, findings ?? [], force !== "");
  const submit = (): void => {
    if (isBusy || refusal !== undefined || !validate()) {
      return;
    }
    if (findings !== undefined && confirmation !== undefined) {
      setConfirming(true);
      return;
    }
    setBusy(true);
    void (findings === undefined ? check() : create()).catch(fail).finally(() => {
      setBusy(false);
    });
  };
  return (
    <>
      <form
        className="tw-form"
        aria-busy={isBusy}
        onSubmit={(event) => {
          event.preventDefault();
          submit();
        }}
      >
        {children}
        {problem !== undefined && <AlertBox tone="danger" title={problem} />}
        {findings !== undefined && (
          <section className="tw-section" aria-labelledby="draft">
            <h2 id="draft">Objects to create</h2>
            <p role="status">The API server accepted the dry run. Apply it here, or copy it to Git.</p>
            <FindingList findings={findings} />
            <ManifestBox label="YAML of the objects to create" objects={objects} />
            {hasFailure(findings) && (
              <CheckboxField label="Create despite the failed check" value={force} onChange={setForce} />
            )}
          </section>
        )}
        <div className="tw-form__actions">
          <Button variant="primary" isSubmit disabledReason={refusal}>
            {findings === undefined ? "Check" : submitLabel}
          </Button>
          <span role="status">{isBusy && "Waiting for the cluster"}</span>
        </div>
      </form>
      {isConfirming && confirmation !== undefined && (
        <ConfirmDialog
          confirmation={confirmation}
          confirmLabel={submitLabel}
          isDangerous
          onConfirm={create}
          onClose={() => {
            setConfirming(false);
          }}
        />
      )}
    </>
  );
}

const hasFailure = (findings: readonly Finding[]): boolean => findings.some(({ level }) => level === "failure");

function useRefusal(
  { objects, refusal }: DraftFormProps,
  findings: readonly Finding[],
  isForced: boolean,
): string | undefined {
  const namespace = objects[0]?.metadata.namespace ?? "";
  const missingPermission = useMissingPermission({ group: GROUP, resource: "protectedvms", verb: "create", namespace });
  // Without a namespace the access review was cluster-wide; the field's own error is more useful.
  const permissionError = namespace === "" ? undefined : missingPermission;
  return (
    refusal ??
    permissionError ??
    (hasFailure(findings) && !isForced ? "A check has failed: fix that first." : undefined)
  );
}
