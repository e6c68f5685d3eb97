/** Entry point of the web console's frontend. */
import { createRoot } from "react-dom/client";
import "./styles.css";
import { App } from "./app.tsx";

const root = document.getElementById("root");
if (root !== null) {
  createRoot(root).render(<App />);
}
