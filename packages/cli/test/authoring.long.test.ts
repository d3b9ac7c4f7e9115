import { cp, mkdtemp, readdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Descriptor } from '@instar/formats'
import { readGenesisSeed } from '@instar/node/control'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { runCliCaptured } from '../src/run.js'
import { startFakePeer, type FakePeer } from './fake-peer.js'
import { parseJsonLines, runInstarWithNodeArgs } from './instar.js'

const counterExample = fileURLToPath(new URL('../../examples/src/counter/', import.meta.url))
const installed = fileURLToPath(new URL('../../../node_modules/', import.meta.url))

let folder: string
let peer: FakePeer

/** These tests follow one author from a new network to a published upgrade. Each test continues where the test before it ended. */
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-author-'))
  await cp(counterExample, folder, { recursive: true })
  await symlink(installed, join(folder, 'node_modules'))
})
afterAll(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})

const instar = (cwd: string, ...args: readonly string[]) => runCliCaptured(args, { cwd, env: { HOME: cwd } })
const lastObject = (out: string) => parseJsonLines(out).at(-1)

describe('instar network create', () => {
  it('writes nothing with --dry-run', async () => {
    const args = ['--class', './counter.ts', '--data', 'one', '--keys', 'keys', '--dry-run', '--json']
    const { code, out } = await instar(folder, 'network', 'create', ...args)
    expect(code).toBe(0)
    expect(lastObject(out)).toMatchObject({ dryRun: true, classes: ['counter'] })
    expect(await readdir(folder)).not.toContain('one')
  })

  it('writes the keys and the data directory of the first peer', async () => {
    const args = ['--class', 'counter=./counter.ts', '--data', 'one', '--keys', 'keys', '--no-passphrase', '--json']
    const { code, out } = await instar(folder, 'network', 'create', ...args, '--durability', 'disk')
    expect(code).toBe(0)
    const seed = await readGenesisSeed(join(folder, 'one'))
    expect(seed?.network).toBe(lastObject(out)?.['network'])
    expect(seed?.bundles).toHaveLength(1)
    expect((await stat(join(folder, 'keys'))).mode & 0o777).toBe(0o700)
    peer = await startFakePeer(join(folder, 'one'), seed!.network)
    const verdicts = await peer.submit({ documents: seed!.documents, descriptor: seed!.descriptor })
    expect(verdicts.map(each => each.verdict)).toEqual([...seed!.documents, seed!.descriptor].map(() => 'accept'))
  })

  it('does not overwrite another network', async () => {
    const args = ['--class', './counter.ts', '--data', 'one', '--keys', 'other-keys', '--no-passphrase']
    const { code, err } = await instar(folder, 'network', 'create', ...args)
    expect(code).toBe(2)
    expect(err).toMatch(/^instar: .*one.*\n$/)
    expect(await readdir(folder)).not.toContain('other-keys')
  })

  it('refuses a module that defines another class', async () => {
    const args = ['--class', 'int-set=./counter.ts', '--data', 'two', '--keys', 'keys2', '--no-passphrase']
    expect(await instar(folder, 'network', 'create', ...args)).toMatchObject({
      code: 2,
      err: expect.stringContaining('defines the class counter, not int-set') as string
    })
  })

  it('creates a network that network show displays', async () => {
    const { out } = await instar(folder, 'network', 'show', '--data', 'one')
    expect(out).toMatch(/v1 +Genesis .* counter/)
    expect(out).toMatch(/targets: 1 of 1 key \(.*\), withstands 0 dishonest holders, 0 lost keys/)
    expect((await instar(folder, 'keys', 'list', '--keys', 'keys', '--json')).out).toContain('"role":"targets"')
  })
})

describe('publishing an upgrade', () => {
  const build = ['upgrade', 'build', './counter-with-history.ts', '--title', 'History', '--data', 'one', '-o', 'out']

  const sign = ['proposal', 'sign', 'out/proposal.json', '--keys', 'keys', '--data', 'one']

  it('builds a descriptor for the next version of the network', async () => {
    expect((await instar(folder, ...build, '--dry-run')).out).toContain('Would write the upgrade to out')
    expect(await readdir(folder)).not.toContain('out')
    const { code, out } = await instar(folder, ...build, '--schedule', 'rolling:2', '--deadline', '3d', '--json')
    expect(code).toBe(0)
    expect(lastObject(out)).toMatchObject({
      version: 2,
      descriptor: {
        classes: [
          {
            oldClass: 'counter',
            newClass: 'counter',
            compatible: false,
            future: 'twin',
            past: 'twin',
            transform: 'mapping',
            durability: 'disk',
            schedule: { strategy: { type: 'rolling', maxUnavailable: 2 } }
          }
        ]
      }
    })
    expect((await readdir(join(folder, 'out'))).sort()).toEqual(['bundles', 'descriptor.json', 'proposal.json'])
  })

  describe('instar proposal show', () => {
    const verify = (...args: string[]) => instar(folder, 'proposal', 'show', ...args)

    it('confirms the same bundle without a peer and without a key', async () => {
      expect(await verify('out/proposal.json', './counter-with-history.ts')).toMatchObject({
        code: 0,
        out: expect.stringMatching(/^counter, bundle \w{16}: matches counter-with-history\.ts\.\n$/) as unknown,
        err: ''
      })
    })

    it('refuses a changed module, and names common causes', async () => {
      await cp(counterExample, join(folder, 'changed'), { recursive: true })
      const changed = join(folder, 'changed/counter-with-history.ts')
      const source = await readFile(changed, 'utf8')
      await writeFile(changed, source.replace("await this.add(amount, '')", "await this.add(amount + 1, '')"))
      const { code, out, err } = await verify('out/proposal.json', 'changed/counter-with-history.ts')
      expect({ code, err }).toEqual({
        code: 1,
        err: 'instar: The code of version 2 does not match this source. (CheckFailed)\n'
      })
      expect(out).toMatch(/does NOT match changed\/counter-with-history\.ts/)
      expect(out).toContain('Common causes')
    })

    it('reports if only the name of the module differs', async () => {
      await cp(join(folder, 'counter-with-history.ts'), join(folder, 'renamed.ts'))
      const { code, out } = await verify('out/proposal.json', './renamed.ts')
      expect(code).toBe(1)
      expect(out).toContain('does NOT match renamed.ts. The file name counts too')
    })

    it('also compares the classes of version 1 with their source', async () => {
      expect(await verify('1', './counter.ts', '--data', 'one')).toMatchObject({ code: 0, err: '' })
      expect(await verify('9', './counter.ts', '--data', 'one')).toMatchObject({
        code: 2,
        err: expect.stringContaining('The network has no version 9') as unknown
      })
    })

    it('refuses a module that belongs to none of the classes', async () => {
      expect(await verify('out/proposal.json', './counter-with-history.ts', './counter.ts')).toMatchObject({
        code: 2,
        err: expect.stringContaining('counter.ts belongs to no bundle of version 2') as unknown
      })
    })
  })

  it('warns signers if the upgrade was not checked', async () => {
    const { code, out } = await instar(folder, ...sign, '--dry-run')
    expect(code).toBe(0)
    expect(out).toContain('Warning: There is no record that the upgrade to counter was checked')
    expect(out).toContain('instar proposal show out/proposal.json <modules...>')
  })

  it('finds the specification next to the module, and writes a record of the check for signers', async () => {
    const args = ['./counter.ts', './counter-with-history.ts', '--histories', '5', '--seed', '1', '-o', 'out', '--json']
    const { code, out, err } = await instar(folder, 'upgrade', 'check', ...args)
    expect({ code, err }).toEqual({ code: 0, err: '' })
    expect(lastObject(out)).toMatchObject({
      passed: true,
      histories: 5,
      attempts: [],
      seed: 1,
      specifications: ['counter-with-history.specification.ts']
    })
    const signing = await instar(folder, ...sign, '--dry-run')
    expect(signing.out).toContain(
      'According to the author, the upgrade to counter passed its check (5 histories, seed 1'
    )
    expect(signing.out).not.toContain('Warning')
  })

  it('tells signers that a check that ran no call sequence has verified nothing', async () => {
    const args = ['./counter.ts', './counter-with-history.ts', '--histories', '0', '-o', 'out']
    const checking = await instar(folder, 'upgrade', 'check', ...args)
    expect(checking.code).toBe(4)
    expect(checking.out).toContain('The upgrade was not checked')
    const signing = await instar(folder, ...sign, '--dry-run')
    expect(signing.out).toContain('Warning: The upgrade to counter was not checked, because its check ran no history')
  })

  it('shows the call sequence on which a faulty upgrade fails its check', async () => {
    const right = await readFile(join(folder, 'counter-with-history.ts'), 'utf8')
    await writeFile(join(folder, 'forgetful.ts'), right.replace("await this.add(amount, '')", 'await this.total()'))
    const args = ['--specification', './counter-with-history.specification.ts', '-o', 'forgotten']
    const check = (seed: string) =>
      instar(folder, 'upgrade', 'check', './counter.ts', './forgetful.ts', ...args, '--seed', seed)
    const { code, out, err } = await check('1')
    expect(code).toBe(4)
    expect(err).toMatch(/^instar: The upgrade is wrong: /)
    expect(out).toMatch(/(introduce|upgrade to|begin as version) 2/)
    expect(out).toMatch(/→ .*v2\./)
    const seed = /--seed (1:s?\d+)/.exec(out)?.[1] ?? ''
    const again = await check(seed)
    expect(again.err).toBe(err)
  })

  it('hides the passphrase of the keys from programs that it starts', async () => {
    const bundler = join(folder, 'bundler')
    await writeFile(bundler, '#!/bin/sh\nenv > "$0.env"\n', { mode: 0o700 })
    await writeFile(join(folder, 'set.env'), `INSTAR_PASSPHRASE="correct horse"\nESBUILD_BINARY_PATH=${bundler}\n`)
    const args = ['network', 'create', '--class', './counter.ts', '--data', 'three', '--keys', 'keys-3']
    await runInstarWithNodeArgs(['--env-file=set.env'], folder, ...args)
    const seen = await readFile(`${bundler}.env`, 'utf8')
    expect(seen).toContain('ESBUILD_BINARY_PATH')
    expect(seen).not.toContain('correct horse')
  })

  it('names the method for which it cannot generate arguments', async () => {
    const module = `
      import { command, defineClass, defineContract } from '@instar/simulator-runtime'
      import { z } from 'zod'
      class Diary { note(): undefined {} }
      export default defineClass(defineContract('diary', { note: command(z.tuple([z.custom(value => value instanceof Date)]), z.undefined()) }), Diary)`
    await writeFile(join(folder, 'diary.ts'), module)
    await writeFile(join(folder, 'diary-patch.ts'), module)
    const { code, err } = await instar(folder, 'upgrade', 'check', './diary.ts', './diary-patch.ts')
    expect(code).toBe(2)
    expect(err).toContain('Cannot generate arguments for diary.note')
  })

  const publish = ['proposal', 'publish', 'out/proposal.json', '--keys', 'keys', '--data', 'one', '--wait', '0s']

  it('refuses to publish an unsigned proposal', async () => {
    expect(await instar(folder, ...publish)).toMatchObject({
      code: 5,
      err: expect.stringContaining('SignaturesNeeded') as string
    })
    expect(peer.asked).toEqual([])
  })

  it('shows the effects of an upgrade and asks before it signs', async () => {
    const before = await readFile(join(folder, 'out/proposal.json'))
    const asked = await runInstarWithNodeArgs([], folder, ...sign)
    expect(asked.code).toBe(2)
    expect(asked.out).toContain('upgrades class counter → counter')
    expect(asked.out).toContain('before the upgrade: version 2 is served by a twin')
    expect(asked.out).toContain('callers do not wait')
    expect(asked.out).toContain('rollback: exact')
    expect(asked.err).toContain('--yes')
    expect(await readFile(join(folder, 'out/proposal.json'))).toEqual(before)
  })

  it('previews what each peer will do, and what delays the upgrade', async () => {
    const [other] = peer.status().peers
    peer.changes.class = 'counter'
    peer.changes.versions = []
    peer.changes.peers = [
      { ...other!, class: 'counter', reachable: false, lastHeardMs: 240_000, versions: [] },
      { ...other!, class: 'another', versions: [], served: [1, 1] }
    ]
    const plan = ['proposal', 'show', 'out/proposal.json', '--data', 'one']
    expect(parseJsonLines((await instar(folder, ...plan, '--json')).out).map(each => each['plan'])).toMatchObject([
      {
        version: 2,
        classes: [{ oldClass: 'counter', back: expect.stringContaining('exact') as string }],
        peers: [
          { class: 'counter', will: 'upgrade', servesBefore: [1, 2], servesAfter: [1, 2], blockers: [] },
          { class: 'counter', will: 'upgrade', blockers: ['silent for 4 min'] },
          { class: 'another', will: 'renumber', servesBefore: [1, 2], servesAfter: [1, 2], blockers: [] }
        ],
        blockers: ['The disk is nearly full.']
      }
    ])
    const { code, out } = await instar(folder, ...plan)
    expect(code).toBe(0)
    expect(out).toContain('2 of 3 known peers would upgrade')
    expect(out).toContain('The state of this peer had 12 KiB when it was last measured.')
    expect(out).toMatch(/rollback: exact: version 1 keeps .* only version 2 can store is SET ASIDE/)
    expect(out).toMatch(/another +v1 +renumber +v1–v2 +v1–v2/)
    for (const key of ['class', 'versions', 'peers'] as const) Reflect.deleteProperty(peer.changes, key)
  })

  describe('that the author wants to discard', () => {
    const build2 = [...build.slice(0, -1), 'out-2']
    const sign2 = ['proposal', 'sign', 'out-2/proposal.json', '--keys', 'keys', '--data', 'one', '--yes']
    const discard = (file: string, ...more: string[]) =>
      instar(folder, 'proposal', 'discard', `${file}/proposal.json`, '--keys', 'keys', '--data', 'one', ...more)

    it('refuses to sign what it would refuse to publish', async () => {
      expect((await instar(folder, ...build2, '--back', 'none')).code).toBe(0)
      expect(await instar(folder, ...sign2)).toMatchObject({
        code: 2,
        err: expect.stringContaining('add --irreversible if you want to sign it') as string
      })
      const [id] = await readdir(join(folder, 'out-2/bundles'))
      const file = join(folder, 'out-2/bundles', id!, 'files/counter-with-history.mjs')
      const code = await readFile(file)
      await writeFile(file, '// another one')
      expect(await instar(folder, ...sign2, '--irreversible')).toMatchObject({
        code: 1,
        err: expect.stringContaining('BundleInvalid') as string
      })
      await writeFile(file, code)
    })

    it('has nothing to discard before it is signed', async () => {
      expect(await discard('out-2', '--yes')).toMatchObject({
        code: 2,
        err: expect.stringContaining('have signed nothing for version 2') as string
      })
    })

    it('allows signing the same version number again after the old proposal was discarded, and tells the next signers', async () => {
      expect(await instar(folder, ...sign2, '--irreversible')).toMatchObject({ code: 0, err: '' })
      expect(await instar(folder, ...sign, '--yes')).toMatchObject({
        code: 4,
        err: expect.stringMatching(/signed another version 2 on .*instar proposal discard/) as string
      })
      const { code, out, err } = await discard('out', '--yes')
      expect({ code, err }).toEqual({ code: 0, err: '' })
      expect(out).toMatch(/known signatures: 1 of the 1 that it needs/)
      expect(out).toMatch(/can still publish it.*forked/)
      expect(await instar(folder, ...sign, '--yes')).toMatchObject({ code: 0, err: '' })
      const shown = await instar(folder, 'proposal', 'show', 'out/proposal.json', '--data', 'one')
      expect(shown.out).toMatch(/REPLACES a proposal for the same version .* after 1 key had signed it/)
      expect((await instar(folder, ...sign2, '--irreversible')).err).toContain('signed another version 2')
    })
  })

  it('signs and publishes the upgrade', async () => {
    expect(await instar(folder, ...sign, '--yes')).toMatchObject({ code: 0, err: '' })
    expect((await instar(folder, ...publish, '--dry-run')).out).toContain('Would publish version 2')
    expect(peer.asked).toEqual([])
    const { code, out, err } = await instar(folder, ...publish, '--json')
    expect({ code, err }).toEqual({ code: 0, err: '' })
    expect(lastObject(out)).toEqual({ published: 2 })
    expect(peer.asked).toEqual(['putFiles with bytes'])
    expect((await instar(folder, 'network', 'show', '--data', 'one')).out).toMatch(/v2 +History/)
  })

  it('does not discard a published version', async () => {
    const words = ['proposal', 'discard', 'out/proposal.json', '--keys', 'keys', '--data', 'one', '--yes']
    expect(await instar(folder, ...words)).toMatchObject({
      code: 2,
      err: expect.stringMatching(/Version 2 is published, .*--supersedes 2/) as string
    })
  })

  it('can publish again, and waits until the other peers know the version', async () => {
    const { code, out } = await instar(folder, ...publish.slice(0, -1), '5s')
    expect(code).toBe(0)
    expect(out).toMatch(/^Version 2, History, is published/)
    expect(out).toContain('All 1 other peers know the version.')
  })

  it('succeeds even if some peers do not learn of the version in time, and reports their number', async () => {
    const spread = { known: 0, running: 0, failing: 0 }
    peer.changes.versions = peer.status().versions.map(each => ({ ...each, spread }))
    const ran = await instar(folder, ...publish.slice(0, -1), '300ms')
    expect(ran).toMatchObject({ code: 0, err: '' })
    expect(ran.out).toContain('0 of 1 other peers know the version after 300 ms.')
  })
})

describe('patching a class', () => {
  const patch = (module: string, ...more: string[]) =>
    instar(folder, 'upgrade', 'build', module, '--data', 'one', ...more)
  const patched = `
    import { defineClass } from '@instar/simulator-runtime'
    import upgrade, { counterV2 } from './counter-with-history.js'
    class Faster extends upgrade.to.implementation {}
    export default defineClass(counterV2, Faster)`

  beforeAll(async () => {
    await writeFile(join(folder, 'faster.ts'), patched)
    await writeFile(
      join(folder, 'wider.ts'),
      patched
        .replace(
          'counterV2, Faster',
          `{ ...counterV2, methods: { ...counterV2.methods, add: command(z.tuple([z.number(), z.string()]), z.undefined()) } }, Faster`
        )
        .replace('import { defineClass }', `import { z } from 'zod'\nimport { command, defineClass }`)
    )
  })

  it('fails if the peer lacks the code of the patched class', async () => {
    expect(await patch('./faster.ts')).toMatchObject({
      code: 1,
      err: expect.stringMatching(/needs the code of counter at version 2/) as string
    })
    await cp(join(folder, 'out/bundles'), join(folder, 'one/bundles'), { recursive: true })
  })

  it('names the failed check of a patch in the release, the build, the plan and for signers', async () => {
    await writeFile(join(folder, 'patch.ts'), patched.replace('{}', "{ total() { throw new Error('planted') } }"))
    const modules = ['./counter.ts', './counter-with-history.ts', './patch.ts']
    const checking = await instar(folder, 'upgrade', 'check', ...modules, '--seed', '1')
    expect(checking.err).toContain('The upgrade is wrong')
    const expectNamed = async (command: string): Promise<void> => {
      const { out, err } = await instar(folder, ...command.split(' '), '--data', 'one')
      expect(out + err).toContain('The check of the upgrade to counter failed')
    }
    await expectNamed('release ./patch.ts --keys keys --dry-run --no-check')
    await expectNamed('upgrade build ./patch.ts -o patched --no-check')
    // A signer gets only the folder of the proposal.
    await rm(join(folder, 'upgrade'), { recursive: true })
    await expectNamed('proposal show patched/proposal.json')
    await expectNamed('proposal sign patched/proposal.json --keys keys --dry-run')
  })

  it('builds a compatible upgrade, without a warning', async () => {
    const { code, out, err } = await patch('./faster.ts', '-o', 'patch', '--json')
    expect({ code, err }).toEqual({ code: 0, err: '' })
    expect(lastObject(out)).toMatchObject({
      version: 3,
      descriptor: {
        title: 'faster',
        classes: [{ oldClass: 'counter', newClass: 'counter', compatible: true, transform: 'none', back: 'exact' }]
      },
      hints: []
    })
    expect((await readdir(join(folder, 'patch'))).sort()).toEqual(['bundles', 'descriptor.json', 'proposal.json'])
    const signed = await instar(
      folder,
      'proposal',
      'sign',
      'patch/proposal.json',
      '--keys',
      'keys',
      '--data',
      'one',
      '-y'
    )
    expect(signed).toMatchObject({ code: 0, out: expect.stringContaining('the contract is the same') as string })
  })

  it('builds a class with a wider argument as an extension, once the author accepts the end of the twin', async () => {
    expect(await patch('./wider.ts')).toMatchObject({ code: 2, err: expect.stringContaining('--ends 1') as string })
    // The check would stop this class, because a fraction breaks the total of old callers.
    const { out } = await patch('./wider.ts', '--ends', '1', '-o', 'wider', '--json', '--no-check')
    expect(lastObject(out)).toMatchObject({
      descriptor: { classes: [{ adds: 'more values of add(0)', back: 'exact' }] }
    })
  })

  it('refuses any other difference, and lists each on its own line', async () => {
    const err: unknown = expect.stringMatching(
      /differs from version 2.*\n +add\(.*run instar upgrade draft \.\/counter\.ts/s
    )
    expect(await patch('./counter.ts')).toMatchObject({ code: 2, err })
  })

  it('lists what the changes of a derived upgrade leave unexplained, each on its own line', async () => {
    await writeFile(
      join(folder, 'unexplained.ts'),
      `import { defineUpgrade } from '@instar/simulator-runtime'
      import twin from './counter-with-history.js'
      export default defineUpgrade({ from: twin.from, to: twin.to, changes: [], stored: {} })`
    )
    expect(await patch('./unexplained.ts')).toMatchObject({
      code: 1,
      err: expect.stringMatching(/\n +add\(/) as string
    })
  })

  const sourceVersionsOf = (out: string) =>
    (lastObject(out)!['descriptor'] as Descriptor).classes.map(({ from, compatible, transform }) => [
      from,
      compatible,
      transform
    ])

  it('can supersede a version that changed the contract, with a second module for peers still on the previous version', async () => {
    const repair = await patch('./faster.ts', '--supersedes', '2', '--from', '1=./counter-with-history.ts', '--json')
    expect(repair).toMatchObject({ code: 0, err: '' })
    expect(lastObject(repair.out)).toMatchObject({ version: 3, descriptor: { supersedes: [2] } })
    expect(sourceVersionsOf(repair.out)).toEqual([
      [undefined, true, 'none'],
      [1, false, 'mapping']
    ])
  })

  it('can supersede a patch, for peers of all versions with the same contract', async () => {
    const published = [
      'publish',
      'patch/proposal.json',
      '--data',
      'one',
      '--keys',
      'keys',
      '--wait',
      '0s',
      '--irreversible'
    ]
    expect(await instar(folder, 'proposal', ...published)).toMatchObject({ code: 0, err: '' })
    await cp(join(folder, 'patch/bundles'), join(folder, 'one/bundles'), { recursive: true })
    await writeFile(join(folder, 'mended.ts'), patched.replaceAll('Faster', 'Mended'))
    const repair = await patch('./mended.ts', '--supersedes', '3', '--json')
    expect(repair).toMatchObject({ code: 0, err: '' })
    expect(lastObject(repair.out)).toMatchObject({ version: 4, descriptor: { supersedes: [3] } })
    expect(sourceVersionsOf(repair.out)).toEqual([
      [undefined, true, 'none'],
      [2, true, 'none']
    ])
  })
})
