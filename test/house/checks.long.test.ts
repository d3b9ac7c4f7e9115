// Tests of the checks that CI runs on the code. Each check must refuse a bad sample and accept a good one.

import { readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Application, Logger, TSConfigReader } from 'typedoc'
import { describe, expect, test } from 'vitest'
import { createFolderWithFiles, repository, runScript } from './run-script.js'

describe('lint', () => {
  type Sample = readonly [line: string, rule: string]

  /** Writes the samples into each of the files, one per line. @returns for each file, the samples that break their rule */
  async function refused(samples: readonly Sample[], ...paths: string[]): Promise<Sample[][]> {
    const code = samples.map(([line]) => `${line}\n`).join('')
    const folder = createFolderWithFiles({
      'package.json': '{ "type": "module" }',
      'tsconfig.json': '{ "compilerOptions": { "strict": true, "lib": ["ES2023"] } }',
      'oxlint.config.ts': readFileSync(join(repository, 'oxlint.config.ts'), 'utf8'),
      ...Object.fromEntries(paths.map(path => [path, code]))
    })
    symlinkSync(join(repository, 'node_modules'), join(folder, 'node_modules'))
    const { output } = await runScript(['node_modules/oxlint/bin/oxlint', '--format=unix', ...paths], folder)
    const findings = output.split('\n')
    return paths.map(path =>
      samples.filter(([, rule], i) =>
        findings.some(finding => finding.startsWith(`${path}:${i + 1}:`) && finding.includes(`(${rule})`))
      )
    )
  }

  test('refuses clocks, randomness and I/O in core and in scheduler, but not in other packages', async () => {
    const impure: Sample[] = [
      ['export const now = Date.now()', 'no-restricted-properties'],
      ['export const today = new Date()', 'no-restricted-syntax'],
      ['export const chance = Math.random()', 'no-restricted-properties'],
      ['export const since = performance.now()', 'no-restricted-globals'],
      ['export const id = crypto.randomUUID()', 'no-restricted-globals'],
      ["export { readFileSync } from 'node:fs'", 'no-restricted-imports'],
      ["export { randomBytes } from '@noble/hashes/utils.js'", 'no-restricted-imports'],
      ["export const before = 'a'.localeCompare('b')", 'no-restricted-properties']
    ]
    const passedIn: Sample = ['export const toDate = (timeMs: number) => new Date(timeMs)', 'no-restricted-syntax']
    const files = ['core', 'scheduler', 'node'].map(name => `packages/${name}/src/index.ts`)
    expect(await refused([...impure, passedIn], ...files)).toEqual([impure, impure, []])
  })

  test('refuses direct output in the commands, because untrusted text would reach the terminal unfiltered', async () => {
    const unclean: Sample[] = [
      ['process.stdout.write(process.title)', 'no-restricted-properties'],
      ['process.stderr.write(process.title)', 'no-restricted-properties'],
      ['console.log(process.title)', 'no-console'],
      ["export { stdout } from 'node:process'", 'no-restricted-imports'],
      ["export { default } from 'log-update'", 'no-restricted-imports']
    ]
    const files = ['packages/cli/src/commands/status.ts', 'packages/cli/src/process-io.ts']
    expect(await refused(unclean, ...files)).toEqual([unclean, []])
  })

  test('refuses lines that a command joins into one string, because this string is printed as one line', async () => {
    const joined: Sample[] = [
      ["export const text = (lines: string[]) => lines.join('\\n')", 'no-restricted-syntax'],
      ['export const say = (io: { out: (text: string) => void }) => io.out(`a\\n${1}`)', 'no-restricted-syntax']
    ]
    const files = ['packages/cli/src/commands/status.ts', 'packages/node/src/index.ts']
    expect(await refused(joined, ...files)).toEqual([joined, []])
  })

  test('refuses the unresolved temporary folder in sources, but not in tests', async () => {
    const raw: Sample[] = [["export { tmpdir } from 'node:os'", 'no-restricted-imports']]
    const files = ['packages/node/src/index.ts', 'packages/cli/src/main.ts', 'test/a.test.ts']
    expect(await refused(raw, ...files)).toEqual([raw, raw, []])
  })

  test('refuses a promise that is not awaited, in sources and in tests', async () => {
    const floating: Sample[] = [['export function start(work: () => Promise<void>) { work() }', 'no-floating-promises']]
    expect(await refused(floating, 'packages/node/src/index.ts', 'test/a.test.ts')).toEqual([floating, floating])
  })
})

describe('documentation of public exports', () => {
  async function undocumented(source: string): Promise<number> {
    const config = (await import(pathToFileURL(join(repository, 'typedoc.config.mjs')).href)) as { default: object }
    const folder = createFolderWithFiles({
      'package.json': '{ "name": "@instar/core", "type": "module" }',
      'tsconfig.json': '{ "compilerOptions": { "noLib": true }, "files": ["index.ts"] }',
      'index.ts': source
    })
    const paths = { tsconfig: join(folder, 'tsconfig.json'), entryPoints: [join(folder, 'index.ts')] }
    const app = await Application.bootstrap({ ...config.default, plugin: [], ...paths }, [new TSConfigReader()])
    app.logger = new Logger()
    const project = await app.convert()
    app.validate(project!)
    return app.logger.warningCount
  }

  test.each([
    ['function', 'export function f(): void {}\n'],
    ['type', 'export type T = string\n'],
    ['method', '/** It has one. */\nexport interface I { m(): void }\n']
  ])('refuses a %s without documentation', async (_kind, source) => {
    expect(await undocumented(source)).toBe(1)
  })

  test('accepts a documented function', async () => {
    expect(await undocumented('/** Does nothing. */\nexport function f(): void {}\n')).toBe(0)
  })
})

describe('imports between packages', () => {
  const depcruise = join(repository, 'node_modules', 'dependency-cruiser', 'bin/dependency-cruiser.mjs')

  async function cruise(files: Readonly<Record<string, string>>): Promise<{ code: number; output: string }> {
    const folder = createFolderWithFiles({ 'tsconfig.json': '{}', 'package.json': '{ "type": "module" }', ...files })
    return runScript([depcruise, '--config', join(repository, '.dependency-cruiser.js'), 'packages'], folder)
  }

  const index = (name: string): string => `packages/${name}/src/index.ts`
  const importOf = (name: string): string => `export * from '../../${name}/dist/index.js'\n`

  // Each run takes seconds, so one run checks many samples.
  test('are refused against the arrows, and allowed along them', async () => {
    const refused = [
      ['core', 'node'],
      ['client', 'node'],
      ['signer', 'scheduler'],
      ['rpc', 'simulator-runtime'],
      ['unheard-of', 'core']
    ] as const
    const filesOf = ([from, to]: readonly [string, string]): Array<[string, string]> => [
      [index(from), importOf(to)],
      [`packages/${to}/dist/index.js`, '']
    ]
    const { code, output } = await cruise(Object.fromEntries(refused.flatMap(filesOf)))
    for (const [from] of refused)
      expect(output).toContain(`arrows-of-${from === 'unheard-of' ? 'unknown' : from}: ${index(from)}`)
    expect(code).not.toBe(0)
    expect(await cruise(Object.fromEntries(filesOf(['node', 'core'])))).toMatchObject({ code: 0 })
  })

  test('are refused from sources, in cycles of files, types or folders, for I/O in core, and for the engine in a peer', async () => {
    const { output } = await cruise({
      [index('node')]: "export * from '../../core/src/index.js'\n",
      [index('core')]: "export * from 'node:fs'\n",
      'packages/core/src/a.ts': "import type { B } from './b.js'\nexport type A = B[]\n",
      'packages/core/src/b.ts': "import type { A } from './a.js'\nexport interface B { a: A }\n",
      'packages/rpc/src/a/high.ts': "export * from '../b/middle.js'\n",
      'packages/rpc/src/b/middle.ts': "export * from '../a/low.js'\n",
      'packages/rpc/src/a/low.ts': 'export {}\n',
      [index('program')]: "import '../../simulator-runtime/dist/host.js'\n",
      [index('host')]: "import './child/child.js'\n",
      'packages/host/src/child/child.ts': '',
      'packages/simulator-runtime/dist/host.js': '',
      'packages/simulator-runtime/dist/peer.js': "import './record/changes.js'\n",
      'packages/simulator-runtime/dist/record/changes.js': "import '../call/command.js'\n",
      'packages/simulator-runtime/dist/call/command.js': ''
    })
    expect(output).toContain(`no-deep-imports: ${index('node')}`)
    expect(output).toContain(`pure: ${index('core')}`)
    expect(output).toContain('no-cycles: packages/core/src/a.ts')
    expect(output).toContain('no-folder-cycles: packages/rpc/src/a')
    expect(output).toContain(`only-the-host-loads-the-engine: ${index('program')}`)
    expect(output).toContain(`host-process-stays-apart: ${index('host')}`)
    expect(output).toContain('entries-without-the-engine: packages/simulator-runtime/dist/peer.js')
  })
})

describe('test files', () => {
  const script = join(repository, 'scripts', 'check-test-files.mjs')

  test('pass if their places and names say which job runs them', async () => {
    const folder = createFolderWithFiles({
      'packages/a/test/b/c.test.ts': '',
      'packages/a/test/d.slow.test.ts': '',
      'test/e/f.long.test.ts': ''
    })
    expect(await runScript([script, folder], folder)).toEqual({ code: 0, output: '3 test files, all collected\n' })
  })

  test('fail for a wrong place, a wrong name or a switch', async () => {
    const misplaced = ['packages/a/tests/b.test.ts', 'packages/a/src/b.test.ts', 'test/b.test.ts']
    const misnamed = ['packages/a/test/b.spec.ts', 'scripts/b.test.mjs', 'test/a/b.lnog.test.ts']
    const switches = ['runIf', 'skipIf', 'skip', 'only']
    const folder = createFolderWithFiles({
      ...Object.fromEntries([...misplaced, ...misnamed].map(file => [file, ''])),
      ...Object.fromEntries(switches.map(name => [`test/a/${name}.test.ts`, `test.${name}()`]))
    })
    const { code, output } = await runScript([script, folder], folder)
    for (const file of misplaced) expect(output).toContain(`${file}: no job runs it`)
    for (const file of misnamed) expect(output).toContain(`${file}: name it`)
    for (const name of switches) expect(output).toContain(`${name}.test.ts:1: do not switch tests off`)
    expect(code).toBe(1)
  })
})

describe('pinned dependencies', () => {
  const script = join(repository, 'scripts', 'check-pins.mjs')
  const table = '| `a` | 1.0.0 |\n| `b` | 1.0.0 |\n'

  async function pins(dependencies: unknown, packages: unknown = {}): Promise<{ code: number; output: string }> {
    const folder = createFolderWithFiles({
      'package.json': JSON.stringify({ dependencies: { a: '1.0.0' } }),
      'packages/p/package.json': JSON.stringify({ dependencies }),
      'package-lock.json': JSON.stringify({ packages }),
      'docs/dependencies.md': table
    })
    return runScript([script, folder], folder)
  }

  test('passes if every version is exact, the same in all packages, and documented', async () => {
    const lock = {
      'node_modules/a': { optionalDependencies: { c: '1.0.0', d: '1.0.0' } },
      'node_modules/a/node_modules/c': {},
      'node_modules/d': {}
    }
    expect(await pins({ a: '1.0.0', b: '1.0.0' }, lock)).toEqual({ code: 0, output: '2 dependencies, all pinned\n' })
  })

  test.each([
    ['a range', { b: '^1.0.0' }, {}, 'packages/p/package.json: b is "^1.0.0"'],
    ['a tag', { b: 'latest' }, {}, 'packages/p/package.json: b is "latest"'],
    ['two versions', { a: '2.0.0' }, {}, 'a has several versions'],
    ['a dependency without a row', { e: '1.0.0' }, {}, 'no row for e 1.0.0'],
    ['a download address', {}, { 'node_modules/a': { resolved: 'https://example.invalid/a.tgz' } }, 'download address'],
    ['a missing platform', {}, { 'node_modules/a': { optionalDependencies: { c: '1.0.0' } } }, 'no entry for c']
  ])('fails for %s', async (_what, dependencies, packages, complaint) => {
    const { code, output } = await pins(dependencies, packages)
    expect(output).toContain(complaint)
    expect(code).toBe(1)
  })
})
