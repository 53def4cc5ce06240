// Lint rules for all JavaScript in the repository. `cargo xtask test javascript` selects the files.

import { createRequire } from "node:module";

const require = createRequire(`${process.env.OUTLAST_BROWSER}/package.json`);
const globals = require("globals");
const BROWSER_FILES = ["crates/explorer/assets/*.js"];

export default [
  require("@eslint/js").configs.recommended,
  { rules: { eqeqeq: "error", "prefer-const": "error", "no-var": "error" } },
  { files: BROWSER_FILES, languageOptions: { globals: globals.browser } },
  { ignores: BROWSER_FILES, languageOptions: { globals: globals.node } },
];
