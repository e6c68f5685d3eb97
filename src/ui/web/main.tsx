/** The pages of the web console. */
import { createRoot } from "react-dom/client";
import "./styles.css";
import { App } from "./app.tsx";

const root = document.getElementById("root");
if (root !== null) {
  createRoot(root).render(<App />);
}
