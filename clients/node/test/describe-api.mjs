// Prints the public API of the package in the given folder, in the form that .ci/client_api.py compares.
import { readFileSync } from "node:fs";
import path from "node:path";
import process from "node:process";
import { fileURLToPath, URL } from "node:url";

import ts from "typescript";

const folder = path.resolve(process.argv[2]);
const manifest = JSON.parse(readFileSync(path.join(folder, "package.json"), "utf8"));
const entries = Object.entries(manifest.exports).filter(([, file]) => file.endsWith(".js"));
const sourceOf = (file) => path.join(folder, file.replace("dist/", "src/").replace(/js$/, "ts"));

const program = ts.createProgram(entries.map(([, file]) => sourceOf(file)), {
  strict: true,
  module: ts.ModuleKind.Node16,
  lib: ["lib.es2023.d.ts"],
  types: ["node"],
  typeRoots: [fileURLToPath(new URL("../node_modules/@types", import.meta.url))],
});
const checker = program.getTypeChecker();

const api = {};
for (const [entry, file] of entries) {
  const module = checker.getSymbolAtLocation(program.getSourceFile(sourceOf(file)));
  for (const exported of checker.getExportsOfModule(module)) {
    describeExport(`${path.posix.join(manifest.name, entry)}: ${exported.name}`, exported);
  }
}
process.stdout.write(JSON.stringify(api));

function describeExport(name, exported) {
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  api[name] = [];

  const isTypeOnly = exported.declarations.some(ts.isTypeOnlyImportOrExportDeclaration);
  if (symbol.flags & ts.SymbolFlags.Value && !isTypeOnly) {
    const type = checker.getTypeOfSymbol(symbol);
    api[name].push("exists at run time", ...factsOf(type));
    describeMembers(`${name}.`, type);
  }

  if (symbol.flags & ts.SymbolFlags.Type) {
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    api[name].push(...(type.getBaseTypes() ?? []).map((base) => `extends ${textOf(base)}`));
    // Callers write the options themselves, so a new option must be optional too.
    if (type.getProperties().every((member) => member.flags & ts.SymbolFlags.Optional)) {
      api[name].push("has only optional members");
    }
    describeMembers(`${name}#`, type);
  }
}

function describeMembers(prefix, type) {
  for (const member of type.getProperties()) {
    if (isPublic(member.valueDeclaration)) {
      api[prefix + member.name] = [...factsOf(checker.getTypeOfSymbol(member))];
    }
  }
}

function* factsOf(type) {
  const signatures = [...type.getCallSignatures(), ...type.getConstructSignatures()];
  if (signatures.length === 0) {
    yield* alternativesOf(type).map((alternative) => `can be ${alternative}`);
    if (type.getNonNullableType() === type) yield "is always present";
  }

  for (const signature of signatures.filter(({ declaration }) => isPublic(declaration))) {
    yield `returns ${textOf(signature.getReturnType())}`;
    for (const [index, parameter] of signature.parameters.entries()) {
      const argument = `argument ${index + 1}`;
      if (!checker.isOptionalParameter(parameter.valueDeclaration)) yield `requires ${argument}`;
      for (const alternative of alternativesOf(checker.getTypeOfSymbol(parameter))) {
        yield `accepts ${alternative} for ${argument}`;
      }
    }
  }
}

function isPublic(declaration) {
  return declaration && !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Private);
}

function alternativesOf(type) {
  return (type.isUnion() ? type.types : [type]).map(textOf);
}

function textOf(type) {
  return checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation);
}
