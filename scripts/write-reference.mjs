// Writes the generated pages of docs/reference: the commands from their help texts, and the errors and limits from their declarations.
// With --check, it writes nothing, and fails if a page is out of date.
//
//   npm run reference

import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import ts from 'typescript'
import { createCliProgram, generateCliReference } from '../packages/cli/dist/index.js'
import { isRetryable } from '../packages/formats/dist/index.js'

/** The sections of the page on limits. Each lists constants in packages/X/src, which hold a number or an object of numbers. */
const limitSections = {
  'Calls, sessions and the outbox': [
    'callPayloadBytesMax',
    'valueDepthMax',
    'valueItemsMax',
    'hopsMax',
    'defaultHostLimits',
    'oldValueLimits',
    'timerLimits'
  ],
  'Calls that wait for the host': ['defaultCallQueueLimits'],
  Callers: ['defaultCallerLimits'],
  Subscriptions: ['defaultWatchLimits'],
  'One channel of a caller': ['defaultChannelLimits'],
  HTTP: ['defaultHttpLimits', 'responseHeaderBytesMax'],
  Documents: [
    'documentBytesMax',
    'admissionPageEntriesMax',
    'admissionPagesMax',
    'descriptorBytesMax',
    'announcementBytesMax',
    'invitationLifetimeMaxMs'
  ],
  Bundles: ['bundleBytesMax', 'bundleFilesMax', 'imageBytesMax', 'imageEntriesMax', 'manifestBytesMax', 'bundleLimits'],
  Assets: ['assetBytesMax', 'assetFilesMax', 'assetRetentionMs', 'releasesWithRetainedAssetsMax'],
  'Known peers': ['admittedPeersMax', 'unadmittedPeersMax'],
  Connections: ['connectionLimits', 'yamuxLimits', 'pingLimits', 'rollCallLimits'],
  'Address lookups': ['lookupLimits'],
  Relays: ['relayLimits', 'circuitsPerRelayConnectionMax'],
  'Bans of peers': ['banLimits'],
  Gossip: ['gossipLimits'],
  Sync: ['syncLimits']
}

const root = dirname(import.meta.dirname)
const sources = globSync('packages/*/src/**/*.ts', { cwd: root })
  // A test network copies some limits of a real peer.
  .filter(path => !path.includes('/testing/'))
  .sort()
  .map(path => ({ path, text: readFileSync(join(root, path), 'utf8') }))

const nowhere = { out: () => {}, err: () => {}, env: {}, cwd: '/', now: () => 0 }
const pages = { cli: generateCliReference(await createCliProgram(nowhere)), errors: errorsPage(), limits: limitsPage() }

for (const [name, text] of Object.entries(pages)) {
  const page = `docs/reference/${name}.md`
  if (!process.argv.includes('--check')) writeFileSync(join(root, page), text)
  else if (readFileSync(join(root, page), 'utf8') !== text) {
    console.error(`${page} is out of date: run npm run reference.`)
    process.exitCode = 1
  }
}

function errorsPage() {
  const errors = codesOf('errorCodes').map(({ code, meaning, fix }) => [`\`${code}\``, meaning, fix])
  const callErrors = codesOf('callErrorCodes').map(({ code, meaning, fix }) => {
    return [`\`${code}\``, meaning, isRetryable(code) ? 'yes' : 'no', fix]
  })
  return `# Errors

This page is generated from the lists of error codes (\`npm run reference\`).

## Error codes

An error means that an operation failed in one process. It has a code for programs and a message for people.

${toTable(['code', 'meaning', 'what to do'], errors)}

## Call error codes

A call error explains why a call has no result. Its field \`executed\` is \`no\` if the call has changed nothing, and \`unknown\` if the call may have run. It is \`yes\` if a command or a flow has ended with a [redirect](../authoring/web.md#redirect).

The client library retries some errors until the call's deadline. A retried command runs only once, and \`executed\` covers all attempts.

${toTable(['code', 'meaning', 'retried', 'what to do'], callErrors)}
`
}

function codesOf(list) {
  const [{ initializer }] = declarationsOf(list)
  const codes = unwrap(initializer).elements.map(element => {
    const [meaning, fix] = docstringOf(element).split(' @fix ')
    if (fix === undefined) throw new Error(`The error code ${element.text} needs a docstring with a line "@fix …".`)
    return { code: element.text, meaning, fix }
  })
  return codes.sort((a, b) => a.code.localeCompare(b.code, 'en'))
}

function limitsPage() {
  const sections = Object.entries(limitSections).map(([title, names]) => {
    const rows = names.flatMap(declarationsOf).flatMap(limitRowsOf)
    return `## ${title}\n\n${toTable(['limit', 'meaning'], rows)}\n`
  })
  return `# Limits

This page is generated from the constants in the code (\`npm run reference\`).

These limits bound the memory and time that callers and other peers can use at a peer.

${sections.join('\n')}`
}

/** A property is documented in the object or in its interface. A property without a docstring shares the row before it. */
function limitRowsOf({ name, type, initializer, parent }) {
  const { properties = [] } = unwrap(initializer)
  const typeName = type?.getText() ?? ''
  const members = /^\w+Limits$/.test(typeName) ? declarationsOf(typeName)[0].members : []
  const rows = []
  for (const property of properties) {
    const meaning = docstringOf(members.find(each => each.name.text === property.name.text) ?? property)
    const value = describeLimit(property.name.text, property.initializer)
    if (meaning !== '') rows.push([value, meaning])
    else if (rows.length > 0) rows.at(-1)[0] += `<br>${value}`
    else break
  }
  if (rows.length > 0) return rows
  const meaning = docstringOf(parent.parent)
  if (meaning === '') throw new Error(`The limit ${name.text} needs a docstring.`)
  return [[describeLimit(name.text, initializer), meaning]]
}

function describeLimit(name, node) {
  const { properties } = unwrap(node)
  if (properties !== undefined)
    return properties.map(each => describeLimit(`${name}.${each.name.text}`, each.initializer)).join('<br>')
  const value = evaluate(node)
  const [unit, size] = Object.entries(unitsOf(name)).find(([, each]) => value % each === 0) ?? ['', 1]
  return `\`${name}\`: ${(value / size).toLocaleString('en')} ${unit}`.trim()
}

function unitsOf(name) {
  if (/bytes/i.test(name)) return { GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, bytes: 1 }
  return /Ms(?![a-z])/.test(name) ? { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000, ms: 1 } : {}
}

/** Computes arithmetic on numbers and other constants. Most limits are private to their modules, so they cannot be imported. */
function evaluate(node) {
  if (ts.isNumericLiteral(node)) return Number(node.text)
  if (ts.isParenthesizedExpression(node)) return evaluate(node.expression)
  if (ts.isIdentifier(node)) {
    const found = declarationsOf(node.text)
    const local = found.find(each => each.getSourceFile().fileName === node.getSourceFile().fileName)
    const values = new Set((local === undefined ? found : [local]).map(each => evaluate(each.initializer)))
    if (values.size === 1) return [...values][0]
  }
  if (ts.isBinaryExpression(node)) {
    const [a, b] = [evaluate(node.left), evaluate(node.right)]
    const value = { '+': a + b, '-': a - b, '*': a * b, '/': a / b, '**': a ** b }[node.operatorToken.getText()]
    if (value !== undefined) return value
  }
  throw new Error(`The limit ${node.getText()} in ${node.getSourceFile().fileName} must be plain arithmetic.`)
}

/** Finds the top-level constants or interfaces with this name in all packages. */
function declarationsOf(name) {
  const found = sources
    .filter(({ text }) => text.includes(`const ${name}`) || text.includes(`interface ${name}`))
    .flatMap(({ path, text }) => ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true).statements)
    .flatMap(statement => (ts.isVariableStatement(statement) ? statement.declarationList.declarations : [statement]))
    .filter(declaration => declaration.name?.text === name)
  if (found.length === 0) throw new Error(`No package declares ${name}: update scripts/write-reference.mjs.`)
  return found
}

/** Returns the literal inside `… as const` or `Object.freeze(…)`. */
function unwrap(node) {
  if (ts.isAsExpression(node)) return unwrap(node.expression)
  return ts.isCallExpression(node) ? unwrap(node.arguments[0]) : node
}

/** Returns the docstring on one line, without citations of rules, which users do not need. Empty if there is none. */
function docstringOf(node) {
  const before = node.getFullText().slice(0, node.getLeadingTriviaWidth())
  const [, text = ''] = [...before.matchAll(/\/\*\*(.*?)\*\//gs)].at(-1) ?? []
  return text
    .replace(/\n\s*\*?/g, '')
    .replace(/ \((?:[§RP]|decision )\d[^)]*\)/g, '')
    .trim()
}

function toTable(header, rows) {
  return [header, header.map(() => '---'), ...rows].map(cells => `| ${cells.join(' | ')} |`).join('\n')
}
