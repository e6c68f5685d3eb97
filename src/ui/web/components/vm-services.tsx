/** A VM's services and advice, with the same text as `kubectl twinrun slow NAME` and `advise NAME`. */
import type { ReactNode } from "react";
import type { Slowdown } from "../../../api/monitoring-status.ts";
import { adviseVm, listAdviceFields } from "../../core/advice-text.ts";
import type { DescribedField } from "../../core/described-fields.ts";
import { FIRST_PROBE, isProbed, summarizeService } from "../../core/service-summary.ts";
import { listProbeProblems, listProbeViews, probeColumns, formatProbeLatency } from "../../core/service-tables.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import {
  findSwitchedGuest,
  listShareViews,
  listSlowdownFields,
  formatPastSlowdown,
  formatBreakdownTitle,
} from "../../core/slowdown-text.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { PageLink, useConsole } from "../live.tsx";
import { switchOver } from "../vm-operations.ts";
import { ColumnTable } from "./column-table.tsx";
import { LazyDetails } from "./lazy-details.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";
import { StateMark } from "./state-mark.tsx";
import { SummaryHead } from "./summary-head.tsx";
import "./services.css";

type ActionProps = { readonly vm: ProtectedVmView; readonly onSent: (sent: SentOperation) => void };
type ServicesProps = ActionProps & { readonly nowMs: number };

export function VmServices(props: ServicesProps): ReactNode {
  const { vm, nowMs } = props;
  if (!isProbed(vm)) {
    return (
      <LazyDetails label="Services: no probes" isSection>
        <FirstProbe />
      </LazyDetails>
    );
  }
  const summary = summarizeService(vm, nowMs);
  const probes = listProbeViews(vm, nowMs);
  const { at, slowdown } = vm.status?.monitoring ?? {};
  return (
    <>
      <section id="services" className="tw-section tw-services" aria-label="Services">
        <SummaryHead name="Services" summary={summary} />
        {slowdown !== undefined && slowdown.until === undefined && (
          <>
            {slowdown.says !== summary.sentence && <p>{slowdown.says}</p>}
            <Shares slowdown={slowdown} />
            {summary.state !== "Stale" && <Remedy {...props} remedy={slowdown.remedy} />}
          </>
        )}
        <ColumnTable label="Probes" columns={probeColumns} rows={probes} />
        {listProbeProblems(probes, summary.sentence).map((message) => (
          <p key={message}>{message}</p>
        ))}
        <p className="tw-aside">
          {at !== undefined && `Measured ${formatAgeOf(at, nowMs)} ago. `}
          <PageLink to={{ tag: "services" }}>All services and their map</PageLink>
        </p>
        <PastSlowdown slowdown={slowdown} nowMs={nowMs} />
      </section>
      <AdviceSection {...props} />
    </>
  );
}

/**
 * A link to the section for the top of the page, where the section is out of view. Hidden unless a service has a problem.
 */
export function ServiceLine({ vm, nowMs }: Omit<ServicesProps, "onSent">): ReactNode {
  const { tone, word } = summarizeService(vm, nowMs);
  return (
    (tone === "needsAttention" || tone === "pending") && (
      <p className="tw-state">
        <StateMark tone={tone} />
        <a href="#services">Services: {word.toLowerCase()}</a>
      </p>
    )
  );
}

export function FirstProbe(): ReactNode {
  return (
    <div className="tw-manifest">
      <p>{FIRST_PROBE.message}</p>
      <pre className="tw-yaml" tabIndex={0} role="group" aria-label="YAML of a probe">
        {FIRST_PROBE.lines.join("\n")}
      </pre>
    </div>
  );
}

function PastSlowdown({
  slowdown,
  nowMs,
}: {
  readonly slowdown: Slowdown | undefined;
  readonly nowMs: number;
}): ReactNode {
  return (
    slowdown?.until !== undefined && (
      <LazyDetails label={formatPastSlowdown(slowdown, nowMs)}>
        <p>{slowdown.says}</p>
        <Shares slowdown={slowdown} />
      </LazyDetails>
    )
  );
}

/** The slowdown's breakdown by layer, as a bar and as an equivalent list. */
function Shares({ slowdown }: { readonly slowdown: Slowdown }): ReactNode {
  const shares = listShareViews(slowdown);
  return (
    <div className="tw-shares">
      <h3>{formatBreakdownTitle(slowdown)}</h3>
      <div className="tw-shares__bar" aria-hidden="true">
        {shares.map(
          ({ label, fraction, role }) =>
            fraction > 0 && (
              <span key={label} className={`tw-share--${role}`} style={{ flexGrow: 100 * fraction }} title={label} />
            ),
        )}
      </div>
      <ol>
        {shares.map(({ label, subject, ms, role }) => (
          <li key={label}>
            <i className={`tw-share--${role}`} />
            <b>{formatProbeLatency(ms)}</b>
            <span>
              {label}
              {subject !== "" && `: ${subject}`}
              {role === "cause" && <b> (cause)</b>}
            </span>
          </li>
        ))}
      </ol>
      <Fields fields={listSlowdownFields(slowdown)} />
    </div>
  );
}

/** Values that are sentences need more space than a DescriptionList gives them. */
function Fields({ fields }: { readonly fields: readonly DescribedField[] }): ReactNode {
  const given = fields.filter(([, value]) => value !== undefined);
  return (
    given.length > 0 && (
      <dl className="tw-sentences">
        {given.map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
    )
  );
}

function Remedy({ remedy, vm, onSent }: ActionProps & Pick<Slowdown, "remedy">): ReactNode {
  return (
    remedy !== undefined && (
      <div className="tw-remedy">
        <b>What to do</b>
        <p>{remedy.says}</p>
        <Command says={remedy.says} command={remedy.command} vm={vm} onSent={onSent} />
      </div>
    )
  );
}

/** Renders a switchover of this VM as a button, and a switchover of a dependency as a link to that VM. */
function Command({ says, command, vm, onSent }: ActionProps & NonNullable<Slowdown["remedy"]>): ReactNode {
  const { cluster } = useConsole();
  if (command === undefined) {
    return null;
  }
  const { name, namespace = "" } = vm.metadata;
  const switched = findSwitchedGuest(command);
  // The remedy remains for a few seconds after its switchover, during which the button would switch back.
  const targetsStandby = says.includes(`to ${vm.status?.standby?.node ?? ""}`);
  // The progress message is at the top of the page.
  const showProgress = (sent: SentOperation): void => {
    onSent(sent);
    document.querySelector("main")?.scrollTo(0, 0);
  };
  return (
    <div className="tw-head__actions tw-command">
      {switched === name && targetsStandby && (
        <OperationButton operation={switchOver(cluster, vm)} vm={vm} variant="primary" onSent={showProgress} />
      )}
      {switched !== name && switched !== undefined && (
        <PageLink to={{ tag: "machine", namespace, name: switched }}>Go to {switched}</PageLink>
      )}
      <code>{command}</code>
    </div>
  );
}

function AdviceSection({ vm, nowMs, onSent }: ServicesProps): ReactNode {
  const advice = adviseVm(vm, nowMs);
  return (
    <section className="tw-section tw-services" aria-labelledby="advice">
      <h2 id="advice">Advice</h2>
      <p>{advice.tag === "step" ? <b>{advice.says}</b> : advice.says}</p>
      <Fields fields={listAdviceFields(advice)} />
      {advice.tag === "step" && (
        <Command says={advice.step.how} command={advice.step.command} vm={vm} onSent={onSent} />
      )}
    </section>
  );
}
