/** Certificates other than a process's own: those in other files, and those that its servers present. */
import type { CertificateExpiry } from "../../lib/certificate-expiry.ts";
import type { Endpoint, TlsFiles } from "../../lib/endpoint.ts";
import { readPemText } from "../linux/config-text.ts";
import type { CertificateSource } from "./certificate-watch.ts";
import { readExpiries } from "./certificate.ts";
import { NetFailure } from "./net-failure.ts";
import type { PeerService } from "./peer-identity.ts";
import { connectSecurely } from "./secure-connect.ts";
import { TlsCredentials } from "./tls.ts";

const TIMEOUT_MS = 10_000;

export const certificateInFiles = ({ certPath, caPath }: TlsFiles): CertificateSource => ({
  key: `${certPath} ${caPath}`,
  read: () => Promise.try(() => readExpiries(readPemText(certPath), readPemText(caPath))),
});

/** Makes a handshake of its own, because an established connection does not show a renewal. */
export const certificateOfServer = (
  service: PeerService,
  { host, port }: Endpoint,
  tls: TlsFiles,
): CertificateSource => ({
  key: `${service} ${host} ${port}`,
  read: async (last): Promise<readonly CertificateExpiry[]> => {
    const credentials = await TlsCredentials.open(tls);
    try {
      const { socket, peer } = await connectSecurely({
        target: { host, port },
        credentials,
        expected: { service },
        timeoutMs: TIMEOUT_MS,
      });
      const expiresAtMs = Date.parse(socket.getPeerCertificate().valid_to);
      socket
        .setTimeout(TIMEOUT_MS, () => socket.destroy())
        .resume()
        .end();
      return [{ name: `${service}/${peer.name}`, expiresAtMs }];
    } catch (error) {
      if (!isExpired(error)) {
        throw error;
      }
      // A rejected certificate cannot be read. All that is known is that it has expired by now.
      const [{ name, expiresAtMs } = { name: `${service}/unknown`, expiresAtMs: Infinity }] = last;
      return [{ name, expiresAtMs: Math.min(expiresAtMs, Date.now()) }];
    } finally {
      credentials.close();
    }
  },
});

const isExpired = (error: unknown): boolean =>
  error instanceof NetFailure &&
  error.detail.code === "UntrustedCertificate" &&
  error.detail.reason === "CERT_HAS_EXPIRED";
