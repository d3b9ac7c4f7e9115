import type { ModuleMetadata } from '@instar/bundler'
import type { Program } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { draftRelease } from '../../src/draft/draft-release.js'
import { stripUpgradeCode, type BuiltClass } from '../../src/draft/inputs.js'
import {
  classModule,
  createProgram,
  createPlannerContext,
  firstVersion,
  patch,
  programModule,
  programRelease,
  releaseSettings,
  upgradeModule,
  type VersionSpec
} from '../builders.js'

const options = { assets: '', headers: '', calls: 'Mail', initialize: '', onMembersChanged: 'repair' }
const withOptions: Partial<ModuleMetadata> = { options, assets: { folder: 'v1/public', definedIn: 'v1/app.ts' } }

/** Drafts a release in a network in which only the version `owner` has the options. */
function release(module: BuiltClass, versions: VersionSpec[] = [firstVersion], owner = 1, supersedes?: number) {
  const context = createPlannerContext(versions)
  const at = async (name: string, version: number) => {
    const found = await context.published.at(name, version)
    return stripUpgradeCode({ ...found, facts: { ...found.facts, ...(version === owner && withOptions) } })
  }
  const sources = [{ entry: module.source, readModule: async () => module }]
  return draftRelease(sources, { ...releaseSettings, supersedes }, { ...context, published: { at } })
}

describe('a release that lacks an option of the running class', () => {
  it('is refused with the code that keeps each option, and the code that drops it', async () => {
    await expect(release(classModule())).rejects.toThrowErrorMatchingInlineSnapshot(`
      [InstarError: new.ts lacks options that Shop has in version 1. Add to its defineClass:
        assets: './public'
          Without it, peers stop serving the web page. If you want that, add assets: false instead.
        headers: true
          Without it, each call that reads or sets a header fails. If you want that, add headers: false instead.
        calls: [<contract of Mail>]
          Without it, calls to other contracts fail. If you want that, add calls: [] instead.
        initialize: <the function>
          Without it, new peers start with an empty state. If you want that, add initialize: false instead.
        onMembersChanged: 'repair'
          Without it, no method runs when the members change. If you want that, add onMembersChanged: false instead.]
    `)
  })

  it.each([
    ['an upgrade', upgradeModule('a', 'b', { options: { assets: '', headers: '', calls: 'Mail', initialize: '' } })],
    [
      'a class that turns off other options',
      classModule('new', { turnedOff: ['assets', 'headers', 'calls', 'initialize'] })
    ]
  ])('is refused for %s', async (_, module) => {
    await expect(release(module)).rejects.toThrow(/lacks an option .*\n {2}onMembersChanged: 'repair'\n.*$/)
  })

  it('is refused for the module of a program', async () => {
    const program = [{ ...firstVersion, ...programRelease }]
    await expect(release(programModule(), program)).rejects.toThrow('Add to its defineProgram')
  })

  it.each([
    ['repeats them', { options }],
    ['turns them off', { turnedOff: Object.keys(options) }]
  ])('passes if it %s', async (_, facts) => {
    await expect(release(classModule('new', facts))).resolves.toBeDefined()
  })

  it('passes as a repair only if no other version than the superseded one has the option', async () => {
    await expect(release(classModule(), [firstVersion, patch], 2, 2)).resolves.toBeDefined()
    await expect(release(classModule(), [firstVersion, patch], 1, 2)).rejects.toThrow('has in version 1')
  })
})

describe('a release that lacks a setting of the running program', () => {
  const settings = {
    privateNetwork: true,
    onUpgrade: ['./migrate'],
    afterRestore: ['./repair'],
    settled: '/idle',
    caughtUp: '/synced'
  } satisfies Partial<Program>
  const context = () =>
    createPlannerContext([{ ...firstVersion, ...programRelease, program: createProgram('old', settings) }])

  function releaseModule(given: Pick<Program, keyof typeof settings>, turnedOff: string[] = []) {
    const module = programModule('new', given)
    const facts = { ...module.facts, turnedOff, program: { run: ['shop'], config: [], folders: {}, ...given } }
    return draftRelease(
      [{ entry: module.source, readModule: async () => ({ ...module, facts }) }],
      releaseSettings,
      context()
    )
  }

  it('is refused with the code that keeps each setting', async () => {
    await expect(releaseModule({})).rejects.toThrowErrorMatchingInlineSnapshot(`
      [InstarError: new.ts lacks options that Shop has in version 1. Add to its defineProgram:
        privateNetwork: true
          Without it, every port that the program opens is reachable past the peer. If you want that, add privateNetwork: false instead.
        onUpgrade: ["./migrate"]
          Without it, the program starts on data that this command has not converted. If you want that, add onUpgrade: false instead.
        afterRestore: ["./repair"]
          Without it, the program starts on restored data that this command has not prepared. If you want that, add afterRestore: false instead.
        settled: "/idle"
          Without it, the next upgrade interrupts work in progress. If you want that, add settled: false instead.
        caughtUp: "/synced"
          Without it, the next member goes down before this one has caught up. If you want that, add caughtUp: false instead.]
    `)
  })

  it('passes if the module repeats them or turns them off', async () => {
    await expect(releaseModule(settings)).resolves.toBeDefined()
    const commands = ['onUpgrade', 'afterRestore', 'settled', 'caughtUp']
    await expect(releaseModule({ privateNetwork: false }, commands)).resolves.toBeDefined()
  })

  it('passes as a folder, which loses a setting only through an explicit option', async () => {
    const readProgram = async () => ({ program: createProgram('new'), bundles: [], hints: [] })
    await expect(draftRelease([{ entry: 'new', readProgram }], releaseSettings, context())).resolves.toBeDefined()
  })
})
