/**
 * Stand-in for virt-api: the aggregated API `subresources.kubevirt.io` and the eviction webhook for launcher pods.
 *
 *   PUT virtualmachineinstances/NAME/{pause,unpause,reset,freeze,unfreeze}    virtualmachines/NAME/{start,stop,restart}
 *   GET virtualmachineinstances/NAME/{vnc,console}, with a WebSocket: instance-streams.ts
 *   PUT expand-vm-spec, GET virtualmachines/NAME/expand-spec: presets.ts
 *   eviction of a pod whose VMI has evictionStrategy External: sets status.evacuationNodeName and refuses with 429
 *
 * Clients are not authenticated, because only the lab's API server connects.
 */
import { readFileSync } from "node:fs";
import { createServer, type Server } from "node:https";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { formatHostPort } from "../../../../src/lib/host-port.ts";
import { findIpFamily } from "../../../../src/lib/ip-address.ts";
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { hasKubeCode } from "../../../../src/platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../../../src/platform/kube/kube-object.ts";
import type { Certificate } from "../certificates.ts";
import type { Controller } from "./controller.ts";
import { InstanceStreams } from "./instance-streams.ts";
import { planVmCommand, type Vm } from "./vm-plan.ts";
import { isPodFinished } from "./vmi-status.ts";
import type { Vmi } from "./vmi.ts";
import { readPresets } from "./preset-store.ts";
import { expandVmSpec, PresetError } from "./presets.ts";

export type ServerOptions = {
  readonly cluster: Cluster;
  readonly controller: Controller;
  readonly namespace: string;
  readonly address: string;
  readonly certificate: Certificate;
};

const service = "virt-api";
/** The name that the API server expects in the certificate. */
export const serverNameIn = (namespace: string): string => `${service}.${namespace}.svc`;
const group = "subresources.kubevirt.io";

type ApiReply = { readonly status: number; readonly body: object };

export class SubresourceServer {
  readonly #options: ServerOptions;
  readonly #server: Server;
  readonly #streams: InstanceStreams;

  private constructor(options: ServerOptions) {
    this.#options = options;
    const { certPath, keyPath } = options.certificate;
    this.#server = createServer({ cert: readFileSync(certPath), key: readFileSync(keyPath) }, (request, response) => {
      void this.#respond(request, response);
    });
    this.#streams = new InstanceStreams(options.controller);
    this.#server.on("upgrade", (request, socket, head) => {
      if (isAcceptable(request)) {
        void this.#streams.upgrade(request, socket, head);
      } else {
        socket.on("error", () => undefined).end("HTTP/1.1 406 Not Acceptable\r\nconnection: close\r\n\r\n");
      }
    });
  }

  static async start(options: ServerOptions): Promise<SubresourceServer> {
    const server = new SubresourceServer(options);
    const port = await server.#listen();
    await server.#register(port);
    return server;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  async stop(): Promise<void> {
    this.#streams.close();
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #listen(): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#server.on("error", reject).listen(0, this.#options.address, () => {
        resolve(this.port);
      });
    });
  }

  /** Overwrites the registration of an earlier server, which had another port. */
  async #register(port: number): Promise<void> {
    const { cluster, namespace, address, certificate } = this.#options;
    const caBundle = readFileSync(certificate.authorityPath).toString("base64");
    for (const object of listRegistrations(namespace, address, port, caBundle)) {
      await cluster.apply(object as KubeObject, "lab-kubevirt");
    }
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (!isAcceptable(request)) {
      response.writeHead(406).end("406: Not Acceptable");
      return;
    }
    let respond: ApiReply;
    try {
      respond = await this.#route(request);
    } catch (cause) {
      const message = cause instanceof Error ? cause.message : String(cause);
      respond = hasKubeCode(cause, "NotFound") ? refuse(404, message) : refuse(500, message);
    }
    response.writeHead(respond.status, { "content-type": "application/json" }).end(JSON.stringify(respond.body));
  }

  async #route(request: IncomingMessage): Promise<ApiReply> {
    const path = new URL(request.url ?? "", "https://lab").pathname;
    const body = await readBody(request);
    if (path === "/evictions") {
      return { status: 200, body: await this.#reviewEviction(JSON.parse(body) as Review) };
    }
    const expansion = new RegExp(`^/apis/${group}/[^/]+/namespaces/([^/]+)/expand-vm-spec$`).exec(path);
    if (expansion !== null && request.method === "PUT") {
      const vm = JSON.parse(body) as Vm;
      return this.#expand({ ...vm, metadata: { ...vm.metadata, namespace: expansion[1] ?? "" } }, 400);
    }
    const match = new RegExp(`^/apis/${group}/(v1|v1alpha3)/namespaces/([^/]+)/([^/]+)/([^/]+)/([^/]+)$`).exec(path);
    if (match === null) {
      const discovery = discover(path);
      return discovery === undefined ? refuse(404, `there is no ${path}`) : { status: 200, body: discovery };
    }
    const [, , namespace = "", plural = "", name = "", verb = ""] = match;
    if (plural === "virtualmachineinstances") {
      return this.#commandVmi(`${namespace}/${name}`, verb);
    }
    return this.#commandVm(namespace, name, verb);
  }

  async #expand(vm: Vm, failureStatus: number): Promise<ApiReply> {
    try {
      return {
        status: 200,
        body: { ...vm, spec: expandVmSpec(vm.spec, await readPresets(this.#options.cluster, vm)) },
      };
    } catch (cause) {
      if (cause instanceof PresetError) {
        return refuse(failureStatus, cause.message);
      }
      throw cause;
    }
  }

  async #commandVmi(key: string, verb: string): Promise<ApiReply> {
    if (verb !== "pause" && verb !== "unpause" && verb !== "reset" && verb !== "freeze" && verb !== "unfreeze") {
      return refuse(404, `the lab has no ${verb}`);
    }
    const vmi = this.#options.controller.findVmi(key);
    if (vmi === undefined) {
      return refuse(404, `virtualmachineinstance.kubevirt.io "${key}" not found`);
    }
    if (vmi.status?.phase !== "Running") {
      return refuse(409, "VMI is not running");
    }
    // virt-api waits 10 s for virt-handler, which carries on with the command.
    const timedOut = refuse(500, "context deadline exceeded (Client.Timeout exceeded while awaiting headers)");
    const sent = this.#options.controller.send(vmi, verb).then(() => accepted);
    return Promise.race([sent, sleep(10_000, timedOut, { ref: false })]);
  }

  /** Queues a state change request for the VM controller. */
  async #commandVm(namespace: string, name: string, verb: string): Promise<ApiReply> {
    const { cluster, controller } = this.#options;
    const ref = { kind: kindOf("kubevirt.io/v1", "VirtualMachine"), namespace, name };
    const vm = await cluster.read<Vm & KubeObject>(ref);
    if (vm === undefined) {
      return refuse(404, `virtualmachine.kubevirt.io "${name}" not found`);
    }
    if (verb === "expand-spec") {
      return this.#expand(vm, 500);
    }
    const vmi = controller.findVmi(`${namespace}/${name}`);
    const change = planVmCommand(verb, vm, vmi);
    if (change === undefined) {
      return refuse(409, `VM is ${vmi === undefined ? "not running" : "already running"}`);
    }
    const patch = {
      metadata: { resourceVersion: vm.metadata.resourceVersion },
      ...change,
    };
    try {
      await cluster.patch(ref, patch, "status" in change ? { subresource: "status" } : {});
    } catch (cause) {
      if (hasKubeCode(cause, "Conflict")) {
        return this.#commandVm(namespace, name, verb); // The controller updated the VM concurrently.
      }
      throw cause;
    }
    return accepted;
  }

  /** As KubeVirt's pod-eviction-admitter does; no guest of the lab can be live-migrated. */
  async #reviewEviction({ request }: Review): Promise<object> {
    const pod = this.#options.controller.findPod(`${request.namespace}/${request.name}`);
    const name = pod?.metadata.annotations?.["kubevirt.io/domain"];
    if (pod === undefined || isPodFinished(pod) || name === undefined) {
      return review(request.uid, { allowed: true });
    }
    const vmi = this.#options.controller.findVmi(`${request.namespace}/${name}`);
    if (vmi === undefined) {
      return deny(request, `kubevirt failed getting the vmi: there is no ${name}`);
    }
    switch (vmi.spec.evictionStrategy) {
      case "LiveMigrate":
        return deny(request, `VMI ${name} is configured with an eviction strategy but is not live-migratable`);
      case "External":
        return deny(request, await this.#markForEviction(request, vmi, pod.spec.nodeName));
      default:
        return review(request.uid, { allowed: true });
    }
  }

  async #markForEviction(
    { dryRun, object }: Review["request"],
    vmi: Vmi,
    nodeName: string | undefined,
  ): Promise<string> {
    const { namespace, name } = vmi.metadata;
    const message = `Eviction triggered evacuation of VMI "${namespace}/${name}"`;
    if ((vmi.status?.evacuationNodeName ?? "") !== "") {
      return `Evacuation in progress: ${message}`;
    }
    if (vmi.status?.nodeName !== nodeName) {
      return "Eviction request for target Pod";
    }
    const isDryRun = dryRun === true || object?.deleteOptions?.dryRun?.[0] === "All";
    const ref = { kind: kindOf("kubevirt.io/v1", "VirtualMachineInstance"), namespace, name };
    await this.#options.cluster.patch(ref, { status: { evacuationNodeName: nodeName } }, { dryRun: isDryRun });
    return message;
  }
}

/** virt-api's actions and streams declare no response type, so its router matches them only if the client accepts any type. */
function isAcceptable({ url = "", headers: { accept = "*/*" } }: IncomingMessage): boolean {
  const isUntyped = /\/virtualmachine(instance)?s\/[^/]+\/(?!expand-spec)/.test(url);
  return !isUntyped || accept.split(",").some((range) => range.split(";")[0]?.trim() === "*/*");
}

const accepted: ApiReply = { status: 202, body: {} };

type Review = {
  readonly request: {
    readonly uid: string;
    readonly namespace: string;
    readonly name: string;
    readonly dryRun?: boolean;
    readonly object?: { readonly deleteOptions?: { readonly dryRun?: readonly string[] } };
  };
};

const review = (uid: string, response: object): object => ({
  apiVersion: "admission.k8s.io/v1",
  kind: "AdmissionReview",
  response: { uid, ...response },
});

const deny = ({ uid }: Review["request"], message: string): object =>
  review(uid, { allowed: false, status: { code: 429, message } });

function refuse(code: number, message: string): ApiReply {
  const reason = { 400: "BadRequest", 404: "NotFound", 409: "Conflict", 500: "InternalError" }[code] ?? "";
  return { status: code, body: { apiVersion: "v1", kind: "Status", status: "Failure", code, reason, message } };
}

const verbs: Readonly<Record<string, readonly string[]>> = {
  virtualmachineinstances: ["pause", "unpause", "reset", "freeze", "unfreeze"],
  virtualmachines: ["start", "stop", "restart"],
};

function discover(path: string): object | undefined {
  const [, , , version] = path.split("/");
  if (version === undefined || path !== `/apis/${group}/${version}`) {
    return undefined;
  }
  const resources = Object.entries(verbs).flatMap(([plural, names]) =>
    names.map((name) => ({
      name: `${plural}/${name}`,
      singularName: "",
      namespaced: true,
      kind: "",
      verbs: ["update"],
    })),
  );
  return { apiVersion: "v1", kind: "APIResourceList", groupVersion: `${group}/${version}`, resources };
}

/** Aggregated APIs need a Service, whose endpoint is this host. The webhook uses a URL. */
function listRegistrations(namespace: string, address: string, port: number, caBundle: string): object[] {
  const metadata = { name: service, namespace };
  const serviceRef = { name: service, namespace, port: 443 };
  return [
    { apiVersion: "v1", kind: "Service", metadata, spec: { ports: [{ name: "https", port: 443, targetPort: port }] } },
    {
      apiVersion: "discovery.k8s.io/v1",
      kind: "EndpointSlice",
      metadata: { ...metadata, labels: { "kubernetes.io/service-name": service } },
      addressType: findIpFamily(address),
      endpoints: [{ addresses: [address], conditions: { ready: true } }],
      ports: [{ name: "https", port, protocol: "TCP" }],
    },
    ...["v1", "v1alpha3"].map((version) => ({
      apiVersion: "apiregistration.k8s.io/v1",
      kind: "APIService",
      metadata: { name: `${version}.${group}` },
      spec: { group, version, service: serviceRef, caBundle, groupPriorityMinimum: 1_000, versionPriority: 15 },
    })),
    {
      apiVersion: "admissionregistration.k8s.io/v1",
      kind: "ValidatingWebhookConfiguration",
      metadata: { name: "virt-api-validator" },
      webhooks: [
        {
          name: "virt-launcher-eviction-interceptor.kubevirt.io",
          admissionReviewVersions: ["v1"],
          sideEffects: "NoneOnDryRun",
          failurePolicy: "Ignore",
          clientConfig: { url: `https://${formatHostPort({ host: address, port })}/evictions`, caBundle },
          rules: [{ apiGroups: [""], apiVersions: ["v1"], operations: ["CREATE"], resources: ["pods/eviction"] }],
        },
      ],
    },
  ];
}

async function readBody(request: IncomingMessage): Promise<string> {
  let body = "";
  for await (const part of request.setEncoding("utf8")) {
    body += String(part);
  }
  return body;
}
