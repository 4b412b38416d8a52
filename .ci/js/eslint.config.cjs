// `.ci/run` installs the packages elsewhere, and names their directory in NODE_PATH.
const { configs } = require("@eslint/js");
const globals = require("globals");

module.exports = [
  configs.recommended,
  { files: ["crates/console/**", "tests/operations/system/site/dist/**"], languageOptions: { globals: globals.browser } },
  // Tests run in Node, and pass functions to the browser.
  { files: ["tests/operations/system/console/**", "tests/peers/**"], languageOptions: { sourceType: "commonjs", globals: { ...globals.node, ...globals.browser } } },
];
