/** Global keyboard shortcuts and their help dialog. */
import { Fragment, type ReactNode, useEffect, useId, useRef, useState } from "react";
import { flushSync } from "react-dom";
import { navigate, useConsole } from "./live.tsx";
import { Button } from "./components/button.tsx";
import { formatRoutePath } from "./route.ts";

/** The navigation entries. `g` followed by the key opens the page. */
export const NAVIGATION = [
  { tag: "overview", label: "Overview", key: "o" },
  { tag: "alerts", label: "Alerts", key: "l" },
  { tag: "machines", label: "Virtual machines", key: "v" },
  { tag: "services", label: "Services", key: "m" },
  { tag: "nodes", label: "Nodes", key: "n" },
  { tag: "sites", label: "Sites", key: "s" },
  { tag: "recovery", label: "Recovery", key: "r" },
  { tag: "activity", label: "Activity", key: "a" },
  { tag: "doctor", label: "Doctor", key: "d" },
] as const;

const SHORTCUTS = [
  ["/", "Find a VM"],
  ...NAVIGATION.map(({ key, label }) => [`g ${key}`, label] as const),
  ["?", "This list"],
  ["Esc", "Close a dialog or a menu"],
  ["Ctrl+]", "Leave the VNC or serial console"],
] as const;

/** Installs the shortcuts, and renders the button that lists them. */
export function KeyboardShortcuts(): ReactNode {
  const [isOpen, setOpen] = useState(false);
  useShortcuts(setOpen);
  return (
    <>
      <Button
        variant="link"
        onPress={() => {
          setOpen(true);
        }}
      >
        Shortcuts
      </Button>
      {isOpen && (
        <ShortcutDialog
          onClose={() => {
            setOpen(false);
          }}
        />
      )}
    </>
  );
}

function ShortcutDialog({ onClose }: { readonly onClose: () => void }): ReactNode {
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  useEffect(() => {
    ref.current?.showModal();
  }, []);
  return (
    <dialog ref={ref} className="tw-dialog" aria-labelledby={id} onClose={onClose}>
      <h2 id={id}>Shortcuts</h2>
      <dl className="tw-key-list">
        {SHORTCUTS.map(([keys, label]) => (
          <Fragment key={keys}>
            <dt>
              {keys.split(" ").map((key) => (
                <kbd key={key}>{key}</kbd>
              ))}
            </dt>
            <dd>{label}</dd>
          </Fragment>
        ))}
      </dl>
      <p>Shortcuts are disabled in input fields and in the VNC and serial consoles.</p>
      <div className="tw-dialog__actions">
        <Button onPress={() => ref.current?.close()}>Close</Button>
      </div>
    </dialog>
  );
}

const isForPage = ({ target, ctrlKey, metaKey, altKey }: KeyboardEvent): boolean =>
  !(ctrlKey || metaKey || altKey) &&
  document.querySelector("dialog[open]") === null &&
  !(target instanceof Element && target.closest("input:not([type=checkbox]), select, textarea, .tw-screen") !== null);

function focusSearch(cluster: string): void {
  const path = formatRoutePath({ cluster, page: { tag: "machines" } });
  if (location.pathname !== path) {
    // The field must be rendered before the next keystroke.
    flushSync(() => {
      navigate(path);
    });
  }
  document.getElementById("search")?.focus();
}

function useShortcuts(setOpen: (isOpen: boolean) => void): void {
  const { cluster } = useConsole();
  useEffect(() => {
    let hasPrefix = false;
    const onKeyDown = (event: KeyboardEvent): void => {
      if (!isForPage(event)) {
        return;
      }
      // Faults and incidents are on the alerts page.
      const pressed = ["f", "i"].includes(event.key) ? "l" : event.key;
      const entry = hasPrefix ? NAVIGATION.find(({ key }) => key === pressed) : undefined;
      hasPrefix = event.key === "g";
      if (entry !== undefined) {
        navigate(formatRoutePath({ cluster, page: { tag: entry.tag } }));
      } else if (event.key === "/") {
        event.preventDefault();
        focusSearch(cluster);
      } else if (event.key === "?") {
        setOpen(true);
      }
    };
    addEventListener("keydown", onKeyDown);
    return () => {
      removeEventListener("keydown", onKeyDown);
    };
  }, [cluster, setOpen]);
}
