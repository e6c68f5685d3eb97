/**
 * The hook's gRPC methods. virt-launcher polls Info until the sidecar responds. It calls OnDefineDomain before defining
 * the domain, again on every retry, and on a live migration target, where only success or failure matters. It calls
 * Shutdown after QEMU exits; the sidecar must then exit too, or the pod never terminates.
 */
import { Failure } from "../../lib/failure.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { planDomainEdit, DomainFailure } from "./domain-edit.ts";
import { GrpcFailure, type GrpcMethod, type GrpcMethods, type GrpcStatus } from "./grpc-server.ts";
import {
  decodeOnDefineDomainParams,
  encodeInfoResult,
  encodeDomainResponse,
  HookMessageFailure,
  type HookPoint,
} from "./hook-messages.ts";
import { parseVmi, VmiFailure } from "./hooked-vmi.ts";
import { XmlFailure } from "../../lib/xml-document.ts";

export const HOOK_VERSIONS = ["v1alpha2", "v1alpha3"] as const;
export type HookVersion = (typeof HOOK_VERSIONS)[number];

export type HookOptions = {
  /** Offered to virt-launcher, which takes the newest that it knows. */
  readonly versions: readonly HookVersion[];
  /** The shim as virt-launcher sees it. */
  readonly shimPath: string;
  /** start-qemu.sh as virt-launcher sees it; undefined if it cannot be executed there. */
  readonly emulatorPath: string | undefined;
  readonly onShutdown: () => void;
  readonly log: Log;
};

/** Informational only: virt-launcher does not compare priorities between sidecars; see hook-socket.ts. */
const PRIORITY = -1_000;

export function listHookMethods(options: HookOptions): GrpcMethods {
  const { versions, log } = options;
  const hookPoints: HookPoint[] = [{ name: "OnDefineDomain", priority: PRIORITY }];
  if (versions.includes("v1alpha3")) {
    hookPoints.push({ name: "Shutdown", priority: PRIORITY });
  }
  const callbacks = versions.flatMap((version): [string, GrpcMethod][] => {
    const service = `/kubevirt.hooks.${version}.Callbacks`;
    const shutdown: GrpcMethod = () => {
      log.info({}, "the VM's QEMU has exited");
      options.onShutdown();
      return new Uint8Array();
    };
    return [
      [`${service}/OnDefineDomain`, (request) => editDomain(request, options)],
      [`${service}/PreCloudInitIso`, refuseHookPoint],
      ...(version === "v1alpha3" ? [[`${service}/Shutdown`, shutdown] satisfies [string, GrpcMethod]] : []),
    ];
  });
  return new Map<string, GrpcMethod>([
    ["/kubevirt.hooks.info.Info/Info", () => encodeInfoResult({ name: "twinrun", hookPoints, versions })],
    ...callbacks,
  ]);
}

function editDomain(request: Buffer, { shimPath, emulatorPath, log }: HookOptions): Uint8Array {
  try {
    const { domainXml, vmi } = decodeOnDefineDomainParams(request);
    const hooked = parseVmi(vmi);
    const edited = planDomainEdit(domainXml, { ...hooked, shimPath, emulatorPath });
    const { runningMachine, cpu, ...instance } = hooked;
    log.info(
      { ...instance, runningMachine: runningMachine?.type, cpu: cpu?.model, changed: edited !== domainXml },
      "the domain was prepared",
    );
    return encodeDomainResponse(edited);
  } catch (error) {
    if (!isFailure(error)) {
      throw error;
    }
    throw new GrpcFailure({ code: statusOf(error) }, `${error.name}: ${error.message}`, { cause: error });
  }
}

type AnyFailure = Failure<{ readonly code: string }>;
const isFailure = (error: unknown): error is AnyFailure => error instanceof Failure;

/** Distinguishes a malformed request from a valid one that cannot be fulfilled. */
function statusOf(failure: AnyFailure): GrpcStatus {
  const isMalformed =
    failure instanceof HookMessageFailure ||
    failure instanceof XmlFailure ||
    (failure instanceof VmiFailure && failure.detail.code === "VmiMalformed") ||
    (failure instanceof DomainFailure && failure.detail.code === "NoDomain");
  return isMalformed ? "INVALID_ARGUMENT" : "FAILED_PRECONDITION";
}

const refuseHookPoint: GrpcMethod = () => {
  const message = "this hook did not subscribe to PreCloudInitIso; Info lists the supported hook points";
  throw new GrpcFailure({ code: "UNIMPLEMENTED" }, message);
};
