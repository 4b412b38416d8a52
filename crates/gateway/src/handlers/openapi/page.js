// Shows /openapi.json. All texts are set as text, never as HTML.
"use strict";

const main = document.getElementById("operations");

// The schemas that `$ref` refers to, by name.
let schemas = {};

// Creates an element with text or elements in it.
function element(name, ...content) {
  const created = document.createElement(name);
  created.append(...content);
  return created;
}

// Texts of the document have `code` in backquotes.
function rich(text) {
  return text.split("`").map((part, index) => (index % 2 ? element("code", part) : part));
}

// A schema in a short form, such as {id: integer, name: string, age?: integer | null}.
// A message is shown once, and then by its name, because it can contain itself.
function shape(schema, indent = "", shown = new Set()) {
  if (schema === true) return "any";
  if (schema.$ref) {
    const name = schema.$ref.split("/").pop();
    return shown.has(name) ? name : `${name} ${shape(schemas[name], indent, shown.add(name))}`;
  }
  if (schema.anyOf) return schema.anyOf.map((one) => shape(one, indent, shown)).join(" | ");
  if ("const" in schema) return JSON.stringify(schema.const);
  if (schema.enum) return schema.enum.map((value) => JSON.stringify(value)).join(" | ");
  const deeper = `${indent}  `;
  if (schema.properties) {
    const required = new Set(schema.required);
    const lines = Object.entries(schema.properties).map(
      ([name, value]) => `${deeper}${name}${required.has(name) ? "" : "?"}: ${shape(value, deeper, shown)}`,
    );
    return lines.length ? `{\n${lines.join(",\n")}\n${indent}}` : "{}";
  }
  if (schema.additionalProperties) return `{ [name]: ${shape(schema.additionalProperties, indent, shown)} }`;
  if (schema.items) return `[${shape(schema.items, indent, shown)}, …]`;
  const limits = ["format", "minimum", "maximum", "minLength", "maxLength"].filter((key) => key in schema);
  const types = [schema.type ?? "any"].flat().join(" | ");
  return limits.length ? `${types} (${limits.map((key) => `${key} ${schema[key]}`).join(", ")})` : types;
}

function content(body) {
  return Object.entries(body ?? {}).map(([kind, { schema }]) =>
    element("div", element("code", kind), element("pre", shape(schema))),
  );
}

function section(title, items) {
  return items.length ? [element("h4", title), element("dl", ...items.flat())] : [];
}

function operation(path, method, details) {
  const parameters = details.parameters.map((parameter) => [
    element("dt", parameter.name),
    element("dd", `${parameter.in}${parameter.required ? ", required" : ""}: `, ...rich(parameter.description)),
  ]);
  // Errors that every route can have are listed once, at the end.
  const own = Object.entries(details.responses).filter(([, response]) => !response.$ref);
  const responses = own.map(([status, response]) => [
    element("dt", status),
    element("dd", ...rich(response.description), ...(status < 400 ? content(response.content) : [])),
  ]);
  const token = details.security ? " · needs a token" : "";
  return element(
    "details",
    element("summary", element("b", method.toUpperCase()), element("code", path), " ", element("span", details.summary + token)),
    ...(details.description ? [element("p", ...rich(details.description))] : []),
    ...section("Parameters", parameters),
    ...(details.requestBody ? [element("h4", "Body"), ...content(details.requestBody.content)] : []),
    ...section("Responses", responses),
  );
}

function show(api) {
  schemas = api.components.schemas;
  const groups = new Map();
  for (const [path, methods] of Object.entries(api.paths)) {
    for (const [method, details] of Object.entries(methods)) {
      const [group] = details.tags;
      if (!groups.has(group)) groups.set(group, []);
      groups.get(group).push(operation(path, method, details));
    }
  }
  const errors = Object.entries(api.components.responses).map(([status, response]) => [
    element("dt", status),
    element("dd", ...rich(response.description)),
  ]);
  main.replaceChildren(
    ...[...groups].flatMap(([group, operations]) => [element("h2", group), ...operations]),
    element("h2", "Errors of all routes"),
    element("p", ...rich(api.info.description)),
    ...section("Form", [element("dd", element("pre", shape(schemas.Error)))]),
    ...section("Responses", errors),
  );
}

fetch("/openapi.json")
  .then((response) => response.json())
  .then(show)
  .catch((error) => main.replaceChildren(element("p", `The description cannot be loaded: ${error}`)));
