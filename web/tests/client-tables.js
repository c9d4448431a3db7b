// Writes the manual's tables of the npm package from the comments of their types. With --check, it only compares.
// @ts-check

import { readFileSync, writeFileSync } from 'node:fs';
import ts from 'typescript';

const PAGE = new URL('../../broker/docs/reference/browsers.md', import.meta.url);
const TYPES = ['../src/client/types/levada.d.ts', '../src/client/types/chart.d.ts', '../client/server.d.ts'];
/** The page chooses the place of each table with two comments. The first comment names the interface or class. */
const TABLE = /^(<!-- Generated from (\w+) in .* -->)$[^]*?^(<!-- End of the generated table -->)$/gm;

/** @typedef {ts.InterfaceDeclaration | ts.ClassDeclaration} Declaration */
/** @typedef {ts.TypeElement | ts.ClassElement} Member */

const declarations = new Map(TYPES.flatMap(readDeclarations));
const committed = readFileSync(PAGE, 'utf8');
checkAllOptionsHaveTables(committed);
const current = committed.replace(TABLE, (_, start, name, end) => `${start}\n\n${tableOf(name)}\n\n${end}`);

if (!process.argv.includes('--check')) {
  writeFileSync(PAGE, current);
} else if (current !== committed) {
  console.error('web: the tables of broker/docs/reference/browsers.md are not up to date; run .ci/generate');
  process.exitCode = 1;
}

/**
 * @param {string} file
 * @returns {[string, Declaration][]} the interfaces and classes, with their names
 */
function readDeclarations(file) {
  const text = readFileSync(new URL(file, import.meta.url), 'utf8');
  return ts
    .createSourceFile(file, text, ts.ScriptTarget.Latest, true)
    .statements.filter(
      (statement) => ts.isInterfaceDeclaration(statement) || ts.isClassDeclaration(statement),
    )
    .map((declaration) => [declaration.name?.text ?? '', declaration]);
}

/** @param {string} page */
function checkAllOptionsHaveTables(page) {
  const listed = [...page.matchAll(TABLE)].map((table) => table[2]);
  for (const name of declarations.keys()) {
    if (name.endsWith('Options') && !listed.includes(name))
      throw new Error(`${PAGE.pathname} has no table for ${name}: add the two comments that enclose a table`);
  }
}

/**
 * The table has no inherited members, so that each option is on the page once.
 * @param {string} name
 */
function tableOf(name) {
  const declaration = declarations.get(name);
  if (!declaration)
    throw new Error(`${PAGE.pathname} has a table for ${name}, which the types do not declare`);
  const hasOptions = name.endsWith('Options');
  const rows = [...declaration.members]
    .filter((member) => !ts.isConstructorDeclaration(member))
    .map((member) => {
      const isRequired = hasOptions && ts.isPropertySignature(member) && !member.questionToken;
      const cells = [...signatureOf(member), `${isRequired ? 'Required. ' : ''}${commentOf(member, name)}`];
      return `| ${cells.map((cell) => cell.replaceAll('|', '\\|').replace(/\s+/g, ' ')).join(' | ')} |`;
    });
  return [`| ${hasOptions ? 'Option' : 'Member'} | Type | Meaning |`, '|---|---|---|', ...rows].join('\n');
}

/**
 * @param {Member} member
 * @returns {[string, string]} the name and the type. The name of a function has its parameters.
 */
function signatureOf(member) {
  const name = member.name?.getText();
  const type = /** @type {{ type?: ts.TypeNode }} */ (member).type;
  const callable = ts.isMethodDeclaration(member) ? member : type;
  if (!callable || !ts.isFunctionLike(callable)) return [`\`${name}\``, `\`${type?.getText()}\``];
  const parameters = callable.parameters.map((parameter) => parameter.name.getText());
  return [`\`${name}(${parameters.join(', ')})\``, 'function'];
}

/**
 * @param {Member} member
 * @param {string} owner
 */
function commentOf(member, owner) {
  const comment = ts.getTextOfJSDocComment(ts.getJSDocCommentsAndTags(member).find(ts.isJSDoc)?.comment);
  if (!comment) throw new Error(`${owner}.${member.name?.getText()} needs a comment, which the manual shows`);
  return comment;
}
