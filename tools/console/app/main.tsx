import { render } from "preact";
import { App } from "./shell/app.tsx";
import { applyPreferences } from "./shell/preferences.ts";
import "./style/tokens.css";
import "./style/base.css";
import "./style/shell.css";
import "./style/ui.css";
import "./style/overview.css";
import "./style/leases.css";
import "./style/keys.css";
import "./style/discovery.css";
import "./style/configs.css";

applyPreferences();
render(<App />, document.getElementById("app")!);
