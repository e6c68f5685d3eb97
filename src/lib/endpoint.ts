/** Where a process of Twinrun is reached, and what it shows there. */
export type Endpoint = { readonly host: string; readonly port: number };

/** PEM files. No other authority than that of `caPath` is trusted. */
export type TlsFiles = { readonly certPath: string; readonly keyPath: string; readonly caPath: string };
