// Finds and hashes what a test file depends on, for the record of .ci/long. A test can run any code of the clone, so most files count for
// every test. Three things do not: comments, other tests with their helpers, and the pages of the documentation that the test does not name.

import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join, relative } from 'node:path'

/** Parsing the whole clone takes many seconds, so this file keeps the hash of each code's tokens, by the hash of its text. */
const tokenCachePath = '.cache/long/tokens.json'
let tokenHashes
const importPattern = /from '(\..+)\.js'$/gm

const isTest = file => /\.test\.[jt]s$/.test(file)
const isPage = file => file.endsWith('.md') && !/(^|\/)(src|test)\//.test(file)
/** These files only report on earlier runs. */
const isReport = file => file.startsWith('.ci/times/')

/** Hashes the files that count for every test. */
export function hashSharedInputs() {
  const helpers = findHelpers()
  return hashFiles(listFiles().filter(file => !isTest(file) && !helpers.has(file) && !isPage(file) && !isReport(file)))
}

/** Returns a function that hashes the further inputs of one test file: its own code, and the pages that it may read. */
export function createTestHasher() {
  const pages = listFiles().filter(isPage)
  return file => {
    const code = listTestCode([file]).map(each => relative('.', each))
    const patterns = code.flatMap(listPageNamePatterns)
    return hashFiles([...code, ...pages.filter(page => patterns.some(each => each.test(basename(page))))])
  }
}

/** Lists these test files, and the test modules that they import. */
export function listTestCode(files) {
  const found = new Set(files)
  for (const file of found)
    for (const [, name] of readFileSync(file, 'utf8').matchAll(importPattern)) {
      const path = join(dirname(file), `${name}.ts`)
      if (existsSync(path) && !relative('.', path).includes('/src/')) found.add(path)
    }
  return [...found]
}

/**
 * Finds the modules that can affect only the tests that import them. Such a helper lies beside test files. No code names it outside a
 * static import, as it would to start or bundle it, and no other kind of file imports it.
 */
function findHelpers() {
  const code = listFiles().filter(file => /\.(tsx?|m?js)$/.test(file) && !file.includes('/src/'))
  const tests = code.filter(isTest)
  const folders = new Set(tests.map(dirname))
  const named = new Set(
    code.flatMap(
      file =>
        readCode(file)
          .replace(importPattern, '')
          .match(/[\w-]+(?=\.[jt]s\b)/g) ?? []
    )
  )
  const candidates = new Set(
    listTestCode(tests).filter(file => folders.has(dirname(file)) && !named.has(basename(file, '.ts')))
  )
  const others = code.filter(file => !isTest(file) && !candidates.has(file))
  return candidates.difference(new Set(listTestCode(others)))
}

/** Reads a module without its lines of comment. */
function readCode(file) {
  return readFileSync(file, 'utf8').replace(/^\s*(\/\/|\/\*\*|\*[ /]).*$/gm, '')
}

/** Finds each name that ends in `.md` outside a line of comment. A computed name, as in `${recipe}.md` or `*.md`, matches every page. */
function listPageNamePatterns(file) {
  return Array.from(readCode(file).matchAll(/([\w.-]*)\.md\b/g), ([name, stem]) => ({
    test: page => stem === '' || page.endsWith(name)
  }))
}

function listFiles() {
  const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard']
  const files = execFileSync('git', list, { encoding: 'utf8', maxBuffer: Infinity }).split('\0').sort()
  return files.filter(file => statSync(file, { throwIfNoEntry: false })?.isFile())
}

function hashFiles(files) {
  tokenHashes ??= loadTokenHashes()
  const known = tokenHashes.size
  const hash = sha256(files.map(file => `${file}\0${statSync(file).mode & 0o100} ${hashContent(file)}\0`).join(''))
  if (tokenHashes.size > known) {
    mkdirSync(dirname(tokenCachePath), { recursive: true })
    writeFileSync(tokenCachePath, JSON.stringify([...tokenHashes]))
  }
  return hash
}

function loadTokenHashes() {
  try {
    return new Map(JSON.parse(readFileSync(tokenCachePath, 'utf8')))
  } catch {
    // The cache is missing or torn, so the hashes are computed again.
    return new Map()
  }
}

function hashContent(file) {
  const bytes = readFileSync(file)
  const hash = sha256(bytes)
  if (!/\.(tsx?|m?js)$/.test(file)) return hash
  if (!tokenHashes.has(hash)) tokenHashes.set(hash, hashTokens(file, bytes.toString()))
  return tokenHashes.get(hash)
}

/** Hashes the syntax tree of a module, which has neither comments nor line breaks. */
function hashTokens(file, text) {
  const ts = createRequire(import.meta.url)('typescript')
  const options = { languageVersion: ts.ScriptTarget.Latest, jsDocParsingMode: ts.JSDocParsingMode.ParseNone }
  const source = ts.createSourceFile(file, text, options)
  const parts = [ts.getShebang(text)]
  const visit = node => {
    const children = node.getChildren(source)
    parts.push(node.kind, children.length, children.length === 0 ? node.getText(source) : '')
    for (const child of children) visit(child)
  }
  visit(source)
  return sha256(JSON.stringify(parts))
}

function sha256(data) {
  return createHash('sha256').update(data).digest('hex').slice(0, 32)
}
