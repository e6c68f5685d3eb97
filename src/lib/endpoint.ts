/** Network address and TLS credentials of a Twinrun process. */
export type Endpoint = { readonly host: string; readonly port: number };

/** PEM files. Only the CA in `caPath` is trusted. */
export type TlsFiles = { readonly certPath: string; readonly keyPath: string; readonly caPath: string };
