/** Global keyboard shortcuts and their help dialog. */
import { Fragment, type ReactNode, useEffect, useId, useRef, useState } from "react";
import { flushSync } from "react-dom";
import { goTo, useConsole } from "./live.tsx";
import { Button } from "./components/button.tsx";
import { writePath } from "./route.ts";

/** The navigation entries. `g` followed by the key opens the page. */
export const NAVIGATION = [
  { tag: "machines", says: "Virtual machines", key: "v" },
  { tag: "services", says: "Services", key: "m" },
  { tag: "nodes", says: "Nodes", key: "n" },
  { tag: "sites", says: "Sites", key: "s" },
  { tag: "recovery", says: "Recovery", key: "r" },
  { tag: "faults", says: "Faults", key: "f" },
  { tag: "incidents", says: "Incidents", key: "i" },
  { tag: "activity", says: "Activity", key: "a" },
  { tag: "doctor", says: "Doctor", key: "d" },
] as const;

const KEYS = [
  ["/", "Find a VM"],
  ...NAVIGATION.map(({ key, says }) => [`g ${key}`, says] as const),
  ["?", "This list"],
  ["Esc", "Close a dialog or a menu"],
  ["Ctrl+]", "Leave the VNC or serial console"],
] as const;

/** Installs the shortcuts, and renders the button that lists them. */
export function PageKeys(): ReactNode {
  const [isListing, setListing] = useState(false);
  useKeys(setListing);
  return (
    <>
      <Button
        look="link"
        onPress={() => {
          setListing(true);
        }}
      >
        Shortcuts
      </Button>
      {isListing && (
        <KeyList
          onClose={() => {
            setListing(false);
          }}
        />
      )}
    </>
  );
}

function KeyList({ onClose }: { readonly onClose: () => void }): ReactNode {
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  useEffect(() => {
    ref.current?.showModal();
  }, []);
  return (
    <dialog ref={ref} className="tw-dialog" aria-labelledby={id} onClose={onClose}>
      <h2 id={id}>Shortcuts</h2>
      <dl className="tw-key-list">
        {KEYS.map(([keys, says]) => (
          <Fragment key={keys}>
            <dt>
              {keys.split(" ").map((key) => (
                <kbd key={key}>{key}</kbd>
              ))}
            </dt>
            <dd>{says}</dd>
          </Fragment>
        ))}
      </dl>
      <p>Shortcuts are disabled in input fields and in the VNC and serial consoles.</p>
      <div className="tw-dialog__do">
        <Button onPress={() => ref.current?.close()}>Close</Button>
      </div>
    </dialog>
  );
}

const isForPage = ({ target, ctrlKey, metaKey, altKey }: KeyboardEvent): boolean =>
  !(ctrlKey || metaKey || altKey) &&
  document.querySelector("dialog[open]") === null &&
  !(target instanceof Element && target.closest("input, select, textarea, .tw-screen") !== null);

function focusSearch(cluster: string): void {
  const path = writePath({ cluster, place: { tag: "machines" } });
  if (location.pathname !== path) {
    // The field must be rendered before the next keystroke.
    flushSync(() => {
      goTo(path);
    });
  }
  document.getElementById("search")?.focus();
}

function useKeys(setListing: (isListing: boolean) => void): void {
  const { cluster } = useConsole();
  useEffect(() => {
    let isGoing = false;
    const take = (event: KeyboardEvent): void => {
      if (!isForPage(event)) {
        return;
      }
      const place = isGoing ? NAVIGATION.find(({ key }) => key === event.key) : undefined;
      isGoing = event.key === "g";
      if (place !== undefined) {
        goTo(writePath({ cluster, place: { tag: place.tag } }));
      } else if (event.key === "/") {
        event.preventDefault();
        focusSearch(cluster);
      } else if (event.key === "?") {
        setListing(true);
      }
    };
    addEventListener("keydown", take);
    return () => {
      removeEventListener("keydown", take);
    };
  }, [cluster, setListing]);
}
