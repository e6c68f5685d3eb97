/**
 * The messages between virt-launcher and a hook sidecar, in the encoding of Protocol Buffers 3.
 *
 *   package kubevirt.hooks.info                                 service Info { Info(InfoParams) returns (InfoResult) }
 *     InfoParams            {}
 *     InfoResult            { string name = 1; repeated HookPoint hookPoints = 3; repeated string versions = 4; }
 *     HookPoint             { string name = 1; int32 priority = 2; }
 *   package kubevirt.hooks.v1alpha2 and v1alpha3                service Callbacks; Shutdown in v1alpha3 only
 *     OnDefineDomainParams  { bytes domainXML = 1; bytes vmi = 2; }       OnDefineDomainResult  { bytes domainXML = 1; }
 *     PreCloudInitIsoParams { bytes cloudInitNoCloudSource = 1; bytes vmi = 2; bytes cloudInitData = 3; }
 *     PreCloudInitIsoResult { bytes cloudInitNoCloudSource = 1; bytes cloudInitData = 3; }
 *     ShutdownParams        {}                                            ShutdownResult        {}
 */
import { Failure } from "../../lib/failure.ts";
import { decodeProtobuf, encodeBytesField, encodeIntegerField } from "../../platform/net/protobuf.ts";

export type HookPoint = { readonly name: string; readonly priority: number };
export type InfoResult = {
  readonly name: string;
  readonly hookPoints: readonly HookPoint[];
  readonly versions: readonly string[];
};
/** `vmi` is JSON. */
type DomainRequest = { readonly domainXml: string; readonly vmi: string };

export class HookMessageFailure extends Failure<{ readonly code: "MessageMalformed"; readonly message: string }> {}

export function encodeInfoResult({ name, hookPoints, versions }: InfoResult): Buffer {
  return Buffer.concat([
    encodeBytesField(1, name),
    ...hookPoints.map((point) => encodeBytesField(3, encodeHookPoint(point))),
    ...versions.map((version) => encodeBytesField(4, version)),
  ]);
}

export function encodeDomainResponse(domainXml: string): Buffer {
  return encodeBytesField(1, domainXml);
}

/** Throws a {@link HookMessageFailure}. */
export function decodeOnDefineDomainParams(bytes: Buffer): DomainRequest {
  const readText = decodeStrings(bytes, "OnDefineDomainParams");
  return { domainXml: readText(1, "domainXML"), vmi: readText(2, "vmi") };
}

/** Returns the reader of a message's string fields, all of which are required. */
function decodeStrings(bytes: Buffer, message: string): (number: number, name: string) => string {
  const { buffers } = decodeProtobuf(bytes, (reason) => malformed(message, reason));
  return (number, name) => {
    const value = buffers.get(number);
    if (value === undefined || value.length === 0) {
      throw malformed(message, `${name} is missing`);
    }
    return decodeUtf8(value, message, name);
  };
}

function encodeHookPoint({ name, priority }: HookPoint): Buffer {
  return Buffer.concat([encodeBytesField(1, name), encodeIntegerField(2, priority)]);
}

function decodeUtf8(bytes: Buffer, message: string, field: string): string {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch (cause) {
    throw malformed(message, `${field} is not UTF-8`, { cause });
  }
}

function malformed(message: string, reason: string, options?: { readonly cause: unknown }): HookMessageFailure {
  const text = `${message} cannot be decoded: ${reason}`;
  return new HookMessageFailure({ code: "MessageMalformed", message }, text, options);
}
