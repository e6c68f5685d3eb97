import { type SyntheticEvent, type ReactNode, useState } from "react";
import type { ConsoleClusters } from "../../api/console-protocol.ts";
import { formatRoutePath } from "../route.ts";
import { signIn } from "../api-client.ts";

type SignInPageProps = {
  readonly clusters: ConsoleClusters;
  readonly cluster: string;
  /** The error of an earlier sign-in attempt. */
  readonly problem: string;
  readonly onSignedIn: () => void;
};

export function SignInPage({ clusters, cluster, problem, onSignedIn }: SignInPageProps): ReactNode {
  const provider = clusters.clusters.find(({ name }) => name === cluster)?.provider;
  return (
    <main className="tw-sign-in">
      <h1>Twinrun</h1>
      <ErrorMessage message={problem} />
      {clusters.signsInWith === "address" ? (
        <p>
          Open the address that <code>kubectl twinrun console</code> has printed.
        </p>
      ) : (
        <>
          {provider !== undefined && <ProviderButton cluster={cluster} provider={provider} />}
          <TokenForm cluster={cluster} isSecondary={provider !== undefined} onSignedIn={onSignedIn} />
          <OtherClusters names={clusters.clusters.map(({ name }) => name).filter((name) => name !== cluster)} />
        </>
      )}
    </main>
  );
}

function ErrorMessage({ message }: { readonly message: string }): ReactNode {
  return message === "" ? null : (
    <p className="tw-dialog__error" role="alert">
      {message}
    </p>
  );
}

function ProviderButton({ cluster, provider }: { readonly cluster: string; readonly provider: string }): ReactNode {
  const [problem, setProblem] = useState("");
  const startSignIn = (): void => {
    setProblem("");
    signIn({ cluster, returnTo: location.pathname + location.search }).then(
      ({ address = "/" }) => {
        location.assign(address);
      },
      (error: unknown) => {
        setProblem((error as Error).message);
      },
    );
  };
  return (
    <>
      <p>The console uses your own permissions in {cluster}.</p>
      <button type="button" className="pf-v6-c-button pf-m-primary" onClick={startSignIn}>
        <span className="pf-v6-c-button__text">Sign in at {provider}</span>
      </button>
      <ErrorMessage message={problem} />
    </>
  );
}

/** A user may have permissions in another cluster only, or this one may be the cluster that is down. */
function OtherClusters({ names }: { readonly names: readonly string[] }): ReactNode {
  return names.map((name) => (
    <p key={name}>
      <a href={formatRoutePath({ cluster: name, page: { tag: "machines" } })}>Go to {name}</a>
    </p>
  ));
}

type TokenFormProps = Pick<SignInPageProps, "cluster" | "onSignedIn"> & {
  /** The identity provider is the first choice. */
  readonly isSecondary: boolean;
};

function TokenForm({ cluster, isSecondary, onSignedIn }: TokenFormProps): ReactNode {
  const [token, setToken] = useState("");
  const [problem, setProblem] = useState("");
  const send = (event: SyntheticEvent): void => {
    event.preventDefault();
    setProblem("");
    signIn({ cluster, token: token.trim() }).then(onSignedIn, (error: unknown) => {
      setProblem((error as Error).message);
    });
  };
  return (
    <form onSubmit={send}>
      <p>
        {isSecondary ? "Or sign" : "Sign"} in to {cluster} with a token that its API server accepts. The console uses
        only the permissions of that token.
      </p>
      <label className="tw-field">
        <span>Token</span>
        <input
          type="password"
          value={token}
          autoComplete="off"
          required
          onChange={({ target }) => {
            setToken(target.value);
          }}
        />
      </label>
      <ErrorMessage message={problem} />
      <button type="submit" className={`pf-v6-c-button ${isSecondary ? "pf-m-secondary" : "pf-m-primary"}`}>
        <span className="pf-v6-c-button__text">Sign in</span>
      </button>
      <p>
        For a service account: <code>kubectl create token NAME -n NAMESPACE</code>
      </p>
    </form>
  );
}
