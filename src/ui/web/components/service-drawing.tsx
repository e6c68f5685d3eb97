/**
 * One connected component of the service map: a linked box per service, and edges labelled with each dependency's latency.
 */
import { type ReactNode, useId } from "react";
import { layOutMap, MAP_BOX, type MapLine, type MapPoint } from "../../core/map-layout.ts";
import { type MapNode, formatMapNodeName, type ServiceMap } from "../../core/service-map.ts";
import { TONES } from "../../core/protection-summary.ts";
import { formatProbeLatency } from "../../core/service-tables.ts";
import { PageLink } from "../live.tsx";
import { StateMark } from "./state-mark.tsx";
import "./services.css";

export function ServiceDrawing({ part }: { readonly part: ServiceMap }): ReactNode {
  const id = useId();
  const [worst] = part.values();
  const drawing = layOutMap(part);
  const description = `${worst?.namespace ?? ""}: ${part.size} ${part.size === 1 ? "service" : "services"} around ${worst?.name ?? ""}`;
  if (drawing === undefined) {
    return <p>{description} are too many to draw. The list below has them all.</p>;
  }
  const { width, height, boxes, lines } = drawing;
  return (
    <div className="tw-map" role="group" aria-label={description} tabIndex={0}>
      <small>{worst?.namespace}</small>
      <div className="tw-map__sheet" style={{ width, height }}>
        <svg width={width} height={height} aria-hidden="true">
          {TONES.map((tone) => (
            <marker
              key={tone}
              id={id + tone}
              className={`tw-map--${tone}`}
              markerUnits="userSpaceOnUse"
              orient="auto"
              overflow="visible"
            >
              <path d="M0 0-9 5V-5z" />
            </marker>
          ))}
          {lines.map(({ from, to, points }) => (
            <path
              key={`${from.key} ${to.key}`}
              className={`tw-map__line tw-map--${to.summary.tone}`}
              d={formatCurve(points)}
              markerEnd={`url(#${id}${to.summary.tone})`}
            />
          ))}
        </svg>
        {lines.map((line) => (
          <Latency key={`${line.from.key} ${line.to.key}`} line={line} />
        ))}
        {boxes.map(({ node, x, y }) => (
          <div
            key={node.key}
            className={`tw-map__box tw-map--${node.summary.tone}`}
            style={{ ...MAP_BOX, left: x, top: y }}
          >
            <MapName node={node} />
            <span>
              <StateMark tone={node.summary.tone} />
              {node.summary.word}
            </span>
          </div>
        ))}
      </div>
    </div>
  );
}

/** Each segment starts and ends vertically, so that the arrow points straight at its box. */
function formatCurve(points: readonly MapPoint[]): string {
  const segments = points.map(({ x, y }, index) => {
    const before = points[index - 1];
    const middle = ((before?.y ?? y) + y) / 2;
    return before === undefined ? `M${x} ${y}` : `C${before.x} ${middle} ${x} ${middle} ${x} ${y}`;
  });
  return segments.join("");
}

/** A screen reader gets the latency from the list of dependencies, where it appears with both names. */
function Latency({ line: { label, latencyMs, to } }: { readonly line: MapLine }): ReactNode {
  return latencyMs === undefined ? null : (
    <span
      className={`tw-map__label tw-map--${to.summary.tone}`}
      style={{ left: label.x, top: label.y }}
      aria-hidden="true"
    >
      {formatProbeLatency(latencyMs)}
    </span>
  );
}

/** The node's name, as a link if it has a page. */
function MapName({ node }: { readonly node: MapNode }): ReactNode {
  const { kind, namespace, name, summary } = node;
  return kind === "Service" || summary.state === "Missing" ? (
    <b title={name}>{formatMapNodeName(node)}</b>
  ) : (
    <PageLink to={{ tag: "machine", namespace, name }} title={name}>
      {name}
    </PageLink>
  );
}
