/**
 * Automatic renewal of one certificate and its trust bundle, by the protocol of renewal-wire.ts. The same code runs at both
 * ends: with the CA key it issues certificates, and without it requests its own and relays those of its clients.
 *
 * TLS only proves here that the peer has the key of its certificate, because expired and placeholder certificates must get
 * through. What that certificate entitles the peer to is decided in this file.
 */
import { once } from "node:events";
import { connect, type TLSSocket } from "node:tls";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { RENEWAL_PROTOCOL } from "../../../lib/alpn.ts";
import { present } from "../../../lib/assert.ts";
import { isRenewalDue } from "../../../lib/certificate-expiry.ts";
import { messageOf } from "../../../lib/failure.ts";
import type { Log } from "../../telemetry/log.ts";
import { type CertificateInfo, isIssuedByAny, readCertificate } from "../certificate.ts";
import type { Target } from "../net-failure.ts";
import { encodePeerUri, type PeerIdentity, type PeerService } from "../peer-identity.ts";
import { isRevoked, readRevocations } from "../revocation.ts";
import { encodeServerName } from "../server-name.ts";
import { type HeldCertificate, Holder, type HolderStore, isJoining } from "./holder.ts";
import { formatJoinRemedy } from "./invitation.ts";
import {
  evaluateRenewalRequest,
  EXPIRY_GRACE_DAYS,
  isUpToDate,
  type Issuer,
  type IssuerStore,
  respondToRequest,
  type SigningCa,
} from "./issuer.ts";
import { RenewalRelay } from "./relay.ts";
import {
  identifyRequest,
  readRenewalMessages,
  type RenewalRefusal,
  type RenewalRequest,
  type RenewalResponse,
  REQUESTS_PER_MESSAGE_MAX,
  sendRenewalMessage,
} from "./renewal-wire.ts";

export type RenewalSettings = {
  readonly holder: HolderStore;
  readonly issuer?: IssuerStore | undefined;
  /** The identities whose certificates this process issues or relays. */
  readonly accepts: (identity: PeerIdentity) => boolean;
  /** The servers that this process connects to anyway. */
  readonly listServers?: (() => readonly Target[]) | undefined;
  readonly log: Log;
};

/** The state at the start of one exchange. */
type Context = {
  readonly held: HeldCertificate;
  readonly certificate: CertificateInfo;
  readonly identity: PeerIdentity;
  readonly ca: SigningCa | undefined;
  /** Undefined if this process does not need a peer to renew its certificate. */
  readonly own: RenewalRequest | undefined;
};

const EXCHANGE_TIMEOUT_MS = 30_000;
const WARNINGS_MAX = 100;
const WARNING_INTERVAL_MS = 3_600_000;

/** The roles that may send the requests of others, and those that may see them. */
const RELAYS: readonly PeerService[] = ["node", "quorum", "witness", "vault"];
const COLLECTORS: readonly PeerService[] = ["node", "operator", "quorum"];

const REFUSAL_TEXTS: Readonly<Record<RenewalRefusal, string>> = {
  UnknownCa: "its CA is not trusted there, or no longer",
  Revoked: "it is revoked",
  ExpiredTooLong: `it expired more than ${EXPIRY_GRACE_DAYS} days ago, unless the issuer's clock is ahead`,
  NotAllowed: "that peer does not serve this role or name (a vault needs it in `sites` or `operators`)",
  BadInvitation: "the invitation is wrong, used, replaced or expired",
  BadCsr: "the request is not signed with its key",
};

export class CertificateRenewal {
  readonly #settings: RenewalSettings;
  readonly #holder: Holder;
  readonly #relay = new RenewalRelay();
  readonly #warnedAtMs = new Map<string, number>();
  readonly #issuing = new SerialQueue();

  constructor(settings: RenewalSettings) {
    this.#settings = settings;
    this.#holder = new Holder(settings.holder, () =>
      this.#warn(
        "a renewed certificate is not installed, because its dates do not fit this clock: correct the clock of this host or of its issuer",
      ),
    );
  }

  /** One round with each server. Never rejects. Resolves to true if the first certificate has yet to arrive. */
  async run(): Promise<boolean> {
    try {
      const context = await this.#readContext();
      if (context === undefined || (context.own ?? context.ca ?? this.#relay.waiting[0]) === undefined) {
        return false;
      }
      await this.#renewLocally(context);
      const servers = new Map(this.#settings.listServers?.().map((each) => [`${each.host}:${each.port}`, each]));
      await Promise.all([...servers.values()].map((server) => this.#call(server, context)));
      return isJoining(context.held);
    } catch (error) {
      this.#warn(`certificates are not renewed: ${messageOf(error)}`);
      return false;
    }
  }

  /** Serves a connection that has negotiated the renewal protocol, whatever its certificate. */
  readonly serve = (socket: TLSSocket): void => {
    this.#exchange(socket, async () => {
      const context = await this.#readContext().catch((error: unknown) => {
        this.#warn(`certificates are not renewed: ${messageOf(error)}`);
      });
      const messages = readRenewalMessages(socket);
      const first = (await messages.next()).value;
      if (context === undefined || first === undefined) {
        return;
      }
      const peer = readPeer(socket, context);
      const requests = this.#listRequests(context, peer);
      const responses = await this.#respond(first.requests, context, peer);
      sendRenewalMessage(socket, { requests, responses });
      await this.#receive((await messages.next()).value?.responses ?? [], context, peer);
    }).catch((error: unknown) => this.#settings.log.debug({ error }, "a renewal exchange failed"));
  };

  async #call(server: Target, context: Context): Promise<void> {
    const { held, own } = context;
    const socket = connect({
      ...server,
      cert: held.certPem,
      key: held.keyPem,
      servername: encodeServerName(held.caPem),
      ALPNProtocols: [RENEWAL_PROTOCOL],
      minVersion: "TLSv1.3",
      rejectUnauthorized: false,
    });
    await this.#exchange(socket, async () => {
      await once(socket, "secureConnect");
      if (socket.alpnProtocol !== RENEWAL_PROTOCOL) {
        throw new Error("it does not renew certificates: upgrade it");
      }
      const peer = readPeer(socket, context);
      const messages = readRenewalMessages(socket);
      sendRenewalMessage(socket, { requests: this.#listRequests(context, peer, RELAYS), responses: [] });
      const { requests = [], responses = [] } = (await messages.next()).value ?? {};
      await this.#receive(responses, context, peer, RELAYS);
      // A watchdog has no other way to a CA key on another server. Relaying for a relay would make requests circulate.
      const responds = context.ca !== undefined || peer.certificate?.identity?.service === "watchdog";
      const issued = responds ? await this.#respond(requests, context, peer) : [];
      sendRenewalMessage(socket, { requests: [], responses: issued });
      await messages.next(); // The server closes the connection once it has stored the responses.
    }).catch((error: unknown) => {
      const message = `no certificate renewal with ${server.host} port ${server.port}: ${messageOf(error)}`;
      // Other messages report a server that is down. It matters here only when the certificate is needed.
      if (own !== undefined && (isJoining(held) || isRenewalDue(context.certificate, Date.now()))) {
        this.#warn(message);
      } else {
        this.#settings.log.debug({}, message);
      }
    });
  }

  async #exchange(socket: TLSSocket, steps: () => Promise<void>): Promise<void> {
    const timer = setTimeout(() => socket.destroy(new Error("timed out")), EXCHANGE_TIMEOUT_MS).unref();
    socket.on("error", () => undefined).setNoDelay(true); // The steps see every error.
    try {
      await steps();
    } finally {
      clearTimeout(timer);
      socket.destroy();
    }
  }

  async #readContext(): Promise<Context | undefined> {
    const { holder, issuer } = this.#settings;
    const [held, ca] = await Promise.all([holder.read(), issuer?.readCa()]);
    const certificate = held && readCertificate(held.certPem);
    if (held === undefined || certificate?.identity === undefined) {
      return undefined;
    }
    const { identity } = certificate;
    const needsPeer = ca === undefined && holder.write !== undefined;
    return { held, certificate, identity, ca, own: needsPeer ? await this.#holder.request(held, identity) : undefined };
  }

  /** The CA's host shares the bundle with the CA, so only its certificate can be outdated. */
  async #renewLocally({ held, certificate, identity, ca }: Context): Promise<void> {
    const { holder, log } = this.#settings;
    if (ca === undefined || holder.write === undefined || isUpToDate(certificate, ca.bundle, Date.now())) {
      return;
    }
    const lapsedFromMs = Date.now() > certificate.notAfterMs ? certificate.notBeforeMs : undefined;
    const request = await this.#holder.request(held, identity);
    const { grant, refusal } = await this.#issue(request, { ca, accepts: () => true, lapsedFromMs });
    // An administrator may have replaced the files meanwhile.
    if (grant !== undefined && (await holder.read())?.certPem === held.certPem) {
      // The state comes first, because only the old certificate shows the lapse.
      await holder.write({ state: { lapsedFromMs } });
      await holder.write({ certPem: grant.certPem });
      log.info({ certificate: encodePeerUri(identity) }, "certificate renewed");
    } else if (refusal !== undefined) {
      this.#warnOfRefusal(identity, refusal);
    }
  }

  #listRequests({ own }: Context, peer: RenewalPeer, roles = COLLECTORS): RenewalRequest[] {
    const relayed = hasRole(peer, roles) ? this.#relay.waiting : [];
    return [...(own === undefined ? [] : [own]), ...relayed].slice(0, REQUESTS_PER_MESSAGE_MAX);
  }

  async #respond(requests: readonly RenewalRequest[], context: Context, peer: RenewalPeer): Promise<RenewalResponse[]> {
    const { accepts } = this.#settings;
    const { held, ca } = context;
    const issuer = ca && { ca, accepts, lapsedFromMs: held.state.lapsedFromMs };
    const isPeers = ({ certPem }: RenewalRequest): boolean => readCertificate(certPem)?.id === peer.certificate?.id;
    const responses: RenewalResponse[] = [];
    for (const request of hasRole(peer, RELAYS) ? requests : requests.filter(isPeers).slice(0, 1)) {
      const response = issuer === undefined ? this.#hold(request, held) : await this.#issue(request, issuer);
      responses.push(...(response === undefined ? [] : [response]));
    }
    return responses;
  }

  #hold(request: RenewalRequest, { caPem, state }: HeldCertificate): RenewalResponse | undefined {
    const rules = { bundle: state.bundle ?? caPem, accepts: this.#settings.accepts, nowMs: Date.now() };
    const action = evaluateRenewalRequest(request, rules);
    // Only the issuer knows whether a wrong clock has caused an expiry.
    if (action === "join" || action === "renew" || action === "ExpiredTooLong") {
      return this.#relay.submit(request, action === "renew");
    }
    return action === "current" ? undefined : { id: identifyRequest(request), refusal: action };
  }

  /** One at a time, because each runs openssl. A bad request does not affect those that were relayed with it. */
  async #issue(request: RenewalRequest, rules: Omit<Issuer, "store">): Promise<RenewalResponse> {
    const { issuer, log } = this.#settings;
    const response = await this.#issuing
      .run(() => respondToRequest(request, { ...rules, store: present(issuer, "the store of a CA") }))
      .catch((error: unknown): RenewalResponse => {
        this.#warn(`no certificate was issued: ${messageOf(error)}`);
        return { id: identifyRequest(request) };
      });
    const identity = readCertificate(request.certPem)?.identity;
    const name = identity === undefined ? "a peer" : encodePeerUri(identity);
    if (response.grant !== undefined) {
      log.info({ certificate: name, isJoining: request.proof !== undefined }, "certificate issued");
    } else if (response.refusal !== undefined) {
      this.#warn(`refused a certificate for ${name}: ${REFUSAL_TEXTS[response.refusal]}`);
    }
    return response;
  }

  async #receive(
    responses: readonly RenewalResponse[],
    { held, identity, own }: Context,
    peer: RenewalPeer,
    roles = COLLECTORS,
  ): Promise<void> {
    for (const response of responses) {
      const { id, grant, refusal } = response;
      if (own === undefined || id !== identifyRequest(own)) {
        if (hasRole(peer, roles)) {
          this.#relay.deliver(response, held.caPem);
        }
      } else if (refusal !== undefined) {
        this.#warnOfRefusal(identity, refusal);
      } else if (grant !== undefined) {
        await this.#holder.install(id, grant).then(
          (isNew) => isNew && this.#settings.log.info({ certificate: encodePeerUri(identity) }, "certificate renewed"),
          (error: unknown) => this.#warn(`the renewed certificate cannot be stored: ${messageOf(error)}`),
        );
      }
    }
  }

  #warnOfRefusal(identity: PeerIdentity, refusal: RenewalRefusal): void {
    const remedy = refusal === "NotAllowed" ? "" : `: ${formatJoinRemedy(identity)}`;
    this.#warn(
      `the certificate of ${encodePeerUri(identity)} was not issued, because ${REFUSAL_TEXTS[refusal]}${remedy}`,
    );
  }

  /** Each message once an hour, and a limited number, because strangers can cause some of them. */
  #warn(message: string): void {
    const nowMs = performance.now();
    for (const [old, atMs] of this.#warnedAtMs) {
      if (nowMs - atMs > WARNING_INTERVAL_MS) {
        this.#warnedAtMs.delete(old);
      }
    }
    if (!this.#warnedAtMs.has(message) && this.#warnedAtMs.size < WARNINGS_MAX) {
      this.#warnedAtMs.set(message, nowMs);
      this.#settings.log.warn({}, message);
    }
  }
}

type RenewalPeer = { readonly certificate: CertificateInfo | undefined; readonly isValid: boolean };

function readPeer(socket: TLSSocket, { held, ca }: Context): RenewalPeer {
  const { raw } = socket.getPeerCertificate() as { readonly raw?: Buffer };
  const certificate = raw && readCertificate(raw);
  const caPem = ca?.bundle ?? held.caPem;
  const isValid =
    certificate !== undefined &&
    Date.now() < certificate.notAfterMs &&
    isIssuedByAny(certificate.pem, caPem) &&
    !isRevoked(readRevocations(caPem), certificate);
  return { certificate, isValid };
}

const hasRole = ({ certificate, isValid }: RenewalPeer, roles: readonly PeerService[]): boolean =>
  isValid && roles.some((role) => role === certificate?.identity?.service);
