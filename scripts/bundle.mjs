// Bundles the programs of Instar from the output of `tsc -b`: the command, the host, the helper for files, the counter, the converter of messages, the
// process that inspects modules, and the page.
// Without bundles, a peer imports about 1,600 files at each start (decision 26). Does nothing if the bundles are up to date.
//
//   node scripts/bundle.mjs [bundler | cli | dashboard | host | program]

import { copyFileSync, globSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'

const root = dirname(import.meta.dirname)
const packages = join(root, 'packages')

/** The entry points of each program, by its package. */
const programs = {
  bundler: ['dist/inspect-child.js'],
  cli: ['dist/main.js'],
  dashboard: ['dist/page/main.js', 'src/page/style.css', 'src/page/index.html', 'src/page/icon.svg'],
  host: ['dist/child/child.js', 'dist/watchdog/watch-worker.js'],
  program: ['dist/converter-process.js', 'dist/counter-process.js', 'dist/helper-process.js']
}

/** The programs that start through `bundle-loader.mjs`, which caches their compiled code. Decision 26 says why the host does not. */
const cachedPrograms = {
  cli: { peer: 'dist/main.js' }
}

/** These packages load native code from their own folders, so they stay there. */
const native = ['esbuild', 'msgpackr-extract']

/** Fastify loads these large packages only for features that the control API does not use. */
const unused = ['@fastify/ajv-compiler', '@fastify/fast-json-stringify-compiler', 'light-my-request']

/** Adapts the modules of Instar to a bundle. `adapt` makes a further change to the code of each module. */
const ownModules = (adapt = code => code) => ({
  name: 'own-modules',
  setup({ onLoad }) {
    onLoad({ filter: /packages.[\w-]+.dist.*\.js$/ }, ({ path }) => {
      if (relative(root, path).includes('node_modules')) return undefined
      return { contents: adapt(skipIndexFiles(keepModuleUrl(readFileSync(path, 'utf8'), path))) }
    })
  }
})

/** Bundles the JavaScript of LevelDB, but loads its native code from the installed package. */
const levelBinding = {
  name: 'level-binding',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^level$/ }, ({ kind }) => (kind === 'require-resolve' ? { external: true } : undefined))
    onLoad({ filter: /classic-level.binding\.js$/ }, () => ({
      contents:
        "module.exports = require('node:module').createRequire(require.resolve('level'))('classic-level/binding.js')"
    }))
  }
}

/** Modules of Instar find their files by `import.meta.url`. In a bundle, it must still be the address of the module in its package. */
function keepModuleUrl(code, path) {
  const [name, ...file] = relative(packages, path).split(sep)
  const url = `new URL('${file.join('/')}', import.meta.resolve('@instar/${name}/package.json')).href`
  return code.replace(/(['"]).*?\1|import\.meta\.url/g, (found, quote) => (quote ? found : url))
}

/** Imports each name from the file that defines it. Through the index file of a package, every command would load all its schemas. */
function skipIndexFiles(code) {
  return code.replace(
    /^import \{ (.*) \} from '(@instar\/(?:core|disk|driver(?:\/files)?|formats|gateway(?:\/control)?|host|program\/internal|sandbox|network(?:\/store)?|node\/control))';/gm,
    (_, names, from) =>
      names
        .split(', ')
        .map(name => `import { ${name} } from ${JSON.stringify(fileDefining(name, from))};`)
        .join('')
  )
}

/** Follows a name through index files. One of them can pass on the name of another package. */
function fileDefining(name, from) {
  const index = fileURLToPath(import.meta.resolve(from))
  const file = new RegExp(`[{,] ${name}(?:,.*)? \\} from '(\\..*|@instar/.*)'`).exec(readFileSync(index, 'utf8'))?.[1]
  if (file === undefined) return from
  return file.startsWith('.') ? join(dirname(index), file) : fileDefining(name, file)
}

/** An `import` of these modules loads all their optional parts, such as a WebSocket client for `node:http`. `require` does not. */
const requireBuiltins = {
  name: 'require-builtins',
  setup({ onResolve, onLoad }) {
    const namespace = 'builtin'
    onResolve({ filter: /^(node:)?(crypto|fs|http|process|util)$/ }, ({ path, kind }) =>
      kind === 'import-statement' ? { path, namespace, sideEffects: false } : undefined
    )
    onLoad({ filter: /./, namespace }, ({ path }) => ({ contents: `module.exports = require('${path}')` }))
  }
}

const commonOptions = {
  absWorkingDir: root,
  external: [...native, ...unused],
  bundle: true,
  platform: 'node',
  target: 'node26',
  // Without comments and spaces, the source takes less memory. Names stay, so that stack traces remain readable.
  legalComments: 'none',
  minifyWhitespace: true,
  lineLimit: 200,
  sourcemap: true,
  sourcesContent: false,
  metafile: true
}

const loader = join(import.meta.dirname, 'bundle-loader.mjs')
const changedMs = file => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0
const inputs = [
  import.meta.filename,
  loader,
  join(root, 'package-lock.json'),
  ...globSync('*/dist/.tsbuildinfo', { cwd: packages }).map(file => join(packages, file))
]
const compiledMs = Math.max(...inputs.map(changedMs))

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(programs)) {
  const outdir = join(packages, name, 'dist', 'bundled')
  // This file is written last, so an interrupted run is repeated.
  const licences = join(outdir, 'LICENSES.txt')
  const entries = programs[name].map(file => join(packages, name, file))
  if (changedMs(licences) > Math.max(compiledMs, ...entries.map(changedMs))) continue
  rmSync(outdir, { recursive: true, force: true })
  const cached = Object.entries(cachedPrograms[name] ?? {})
  const built = await Promise.all([
    name === 'dashboard' ? bundlePage(entries, outdir) : bundleModules(name, entries, outdir),
    ...cached.map(([program, entry]) => bundleForLoader(join(packages, name, entry), join(outdir, program)))
  ])
  const parts = built
    .flatMap(({ metafile }) => Object.values(metafile.outputs))
    .flatMap(output => Object.keys(output.inputs))
  if (parts.some(file => file.endsWith('zod/v4/locales/de.js')))
    throw new Error('The bundle contains all of zod. Replace `import { z }` with `import * as z` in the sources.')
  writeFileSync(licences, licencesOf(built.flatMap(({ metafile }) => Object.keys(metafile.inputs))))
}

function bundlePage(entryPoints, outdir) {
  return build({
    absWorkingDir: root,
    entryPoints,
    outdir,
    entryNames: '[name]',
    loader: { '.html': 'copy', '.svg': 'copy' },
    bundle: true,
    format: 'esm',
    minify: true,
    metafile: true
  })
}

function bundleModules(name, entryPoints, outdir) {
  return build({
    ...commonOptions,
    entryPoints,
    outdir,
    entryNames: '[name]',
    // Each command loads only the parts that it needs.
    splitting: name === 'cli',
    format: 'esm',
    // CommonJS dependencies call `require`, which an ES module does not have.
    banner: { js: "const require = process.getBuiltinModule('node:module').createRequire(import.meta.url);" },
    plugins: [ownModules(), levelBinding, requireBuiltins]
  })
}

/** Bundles a program into one function. A script has no `import.meta` and no `import()`, so the loader passes both to the function. */
async function bundleForLoader(entry, target) {
  const built = await build({
    ...commonOptions,
    entryPoints: [entry],
    outfile: `${target}.cjs`,
    format: 'cjs',
    define: { 'import.meta': 'importMeta' },
    supported: { 'dynamic-import': false },
    // The function is both the value of the script and the export of the CommonJS module.
    banner: {
      js: "(typeof module === 'object' ? module : {}).exports = (function (require, importMeta, importModule) { 'use strict';"
    },
    footer: { js: '})' },
    plugins: [ownModules(code => code.replace(/(?<![.#\w])import\((?!')/g, 'importModule(')), levelBinding]
  })
  // esbuild leaves other characters than ASCII in regular expressions. With one of them, V8 would need two bytes for every character.
  const escaped = character => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  writeFileSync(`${target}.cjs`, readFileSync(`${target}.cjs`, 'utf8').replace(/[\x80-\uffff]/g, escaped))
  copyFileSync(loader, `${target}.js`)
  return built
}

/** The licences of all packages that the files belong to. A published bundle must contain them. */
function licencesOf(files) {
  const folders = new Set(files.flatMap(file => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file) ?? []))
  const sections = [...folders].sort().map(folder => {
    const read = file => readFileSync(join(root, folder, file), 'utf8')
    const { name, version, license } = JSON.parse(read('package.json'))
    const texts = readdirSync(join(root, folder)).filter(file => /^(licen[cs]e|notice)/i.test(file))
    return [`# ${name} ${version} (${license})`, ...texts.map(read)].join('\n\n')
  })
  return sections.join('\n\n')
}
