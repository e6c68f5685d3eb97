/** A form that creates objects in two steps. The first runs doctor and a server-side dry run, and shows a preview. */
import { type ReactNode, useRef, useState } from "react";
import { GROUP } from "../../../api/custom-resource.ts";
import { type Finding, type FindingGroup } from "../../doctor/core/findings.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { messageOf } from "../../../lib/failure.ts";
import { goTo, useConsole, useMissingRight } from "../live.tsx";
import { makeObject, type NewObject } from "../new-objects.ts";
import { type Place, writePath } from "../route.ts";
import { call } from "../api-client.ts";
import { Button } from "./button.tsx";
import { FindingList } from "./finding-list.tsx";
import { TickField } from "./form-controls.tsx";
import { ManifestBox } from "./manifest-box.tsx";
import { NoticeBox } from "./notice-box.tsx";
import { ConfirmDialog } from "./confirm-dialog.tsx";
import { type Question } from "../../../lib/confirmation.ts";

type DraftFormProps = {
  /** Validates the fields and displays their errors. */
  readonly attempt: () => boolean;
  /** The objects to create, in order. */
  readonly objects: readonly NewObject[];
  /** The ProtectedVM for doctor to check. Omitted for a VM that is not in this cluster yet. */
  readonly examined?: NewObject;
  readonly verb: string;
  /** A final confirmation, for actions where a mistake would lose data. */
  readonly question?: Question | undefined;
  readonly refusal?: string | undefined;
  /** The page to open afterwards. */
  readonly then: Place;
  readonly children: ReactNode;
};

/** `draft` is the serialized objects. The result applies only while they are unchanged. */
type Verdict = { readonly draft: string; readonly findings?: readonly Finding[]; readonly trouble?: string };

function useDraft({ objects, examined, then }: DraftFormProps) {
  const { cluster, clusters } = useConsole();
  const draft = JSON.stringify(objects);
  const [verdict, setVerdict] = useState<Verdict>({ draft: "" });
  /** An object that was created before a later one failed is skipped on retry. */
  const made = useRef(new Set<string>());
  const isLeft = (object: NewObject): boolean => !made.current.has(JSON.stringify(object));
  const check = async (): Promise<void> => {
    for (const object of objects.filter(isLeft)) {
      await makeObject(cluster, object, true);
    }
    const { systemNamespace } = clusters;
    const { groups } =
      examined === undefined
        ? { groups: [] }
        : await call<{ readonly groups: readonly FindingGroup[] }>({
            verb: "examine",
            cluster,
            systemNamespace,
            draft: examined,
          });
    const findings = groups
      .flatMap((group) => group.findings)
      .filter(({ level }) => level !== "ok" && level !== "unknown");
    setVerdict({ draft, findings });
  };
  const make = async (): Promise<void> => {
    for (const object of objects.filter(isLeft)) {
      await makeObject(cluster, object, false);
      made.current.add(JSON.stringify(object));
    }
    goTo(writePath({ cluster, place: then }));
  };
  const fail = (error: unknown): void => {
    const there = objects
      .filter((object) => !isLeft(object))
      .map(({ kind, metadata }) => ` ${kind} ${metadata.name} was created, and stays stopped until it is protected.`);
    setVerdict({ draft, trouble: `${toSentence(messageOf(error))}${there.join("")}` });
  };
  const { findings, trouble }: Partial<Verdict> = verdict.draft === draft ? verdict : {};
  return { findings, trouble, check, make, fail };
}

export function DraftForm(props: DraftFormProps): ReactNode {
  const { attempt, objects, verb, question, children } = props;
  const { findings, trouble, check, make, fail } = useDraft(props);
  const [isBusy, setBusy] = useState(false);
  const [isAsking, setAsking] = useState(false);
  const [force, setForce] = useState("");
  const refusal = useRefusal(props, findings ?? [], force !== "");
  const submit = (): void => {
    if (isBusy || refusal !== undefined || !attempt()) {
      return;
    }
    if (findings !== undefined && question !== undefined) {
      setAsking(true);
      return;
    }
    setBusy(true);
    void (findings === undefined ? check() : make()).catch(fail).finally(() => {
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
        {trouble !== undefined && <NoticeBox tone="danger" title={trouble} />}
        {findings !== undefined && (
          <section className="tw-section" aria-labelledby="draft">
            <h2 id="draft">Objects to create</h2>
            <p role="status">The API server accepted the dry run. Apply it here, or copy it to Git.</p>
            <FindingList findings={findings} />
            <ManifestBox says="YAML of the objects to create" objects={objects} />
            {mustMend(findings) && (
              <TickField says="Create despite the failed check" value={force} onChange={setForce} />
            )}
          </section>
        )}
        <div className="tw-form__do">
          <Button look="primary" isSubmit refused={refusal}>
            {findings === undefined ? "Check" : verb}
          </Button>
          <span role="status">{isBusy && "Waiting for the cluster"}</span>
        </div>
      </form>
      {isAsking && question !== undefined && (
        <ConfirmDialog
          question={question}
          verb={verb}
          isDangerous
          onConfirm={make}
          onClose={() => {
            setAsking(false);
          }}
        />
      )}
    </>
  );
}

const mustMend = (findings: readonly Finding[]): boolean => findings.some(({ level }) => level === "failure");

function useRefusal(
  { objects, refusal }: DraftFormProps,
  findings: readonly Finding[],
  isForced: boolean,
): string | undefined {
  const namespace = objects[0]?.metadata.namespace ?? "";
  const missingRight = useMissingRight({ group: GROUP, resource: "protectedvms", verb: "create", namespace });
  // Without a namespace the access review was cluster-wide; the field's own error is more useful.
  const ofRight = namespace === "" ? undefined : missingRight;
  return refusal ?? ofRight ?? (mustMend(findings) && !isForced ? "A check has failed: fix that first." : undefined);
}
