import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { chmod, cp, mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Descriptor } from '@instar/formats'
import { readGenesisSeed } from '@instar/node/control'
import { chooseRollbackMode } from '@instar/planner'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { buildProgram } from '../src/authoring/build-program.js'
import { formatProgramFileChanges } from '../src/authoring/file-changes.js'
import { startFakePeer, type FakePeer } from './fake-peer.js'
import { runInstarInProcess } from './in-process.js'

const head = `import { defineContract, defineProgram, defineUpgrade, get, json, migrate } from '@instar/simulator-runtime'
const api = defineContract('Notes', { list: get('/notes', json()) })
const program = defineProgram(api, { files: { 'linux-x64': 'x64', 'linux-arm64': 'arm64' }, run: ['./serve', 'a b'], ready: '/' })`
const instar = (words: string) => runInstarInProcess(folder, words.split(' '))
const shell = (script: string, cwd = folder) =>
  execFileSync('sh', ['-ec', `umask 022; ${script}`], { cwd, stdio: 'pipe' })

let folder: string
let peer: FakePeer
let descriptor: Descriptor

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-program-'))
  for (const name of ['x64', 'arm64']) {
    await mkdir(join(folder, name))
    await writeFile(join(folder, name, 'serve'), name, { mode: 0o755 })
  }
  await writeFile(join(folder, 'v1.ts'), `${head}\nexport default program`)
  await writeFile(
    join(folder, 'v2.ts'),
    `${head}\nexport default defineUpgrade({ from: api, to: program, transform: migrate(['./serve', 'up']) })`
  )
  await instar('network create --keys keys --no-passphrase --class v1.ts')
  const seed = (await readGenesisSeed(join(folder, '.instar')))!
  peer = await startFakePeer(join(folder, '.instar'), seed.network)
  await peer.submit(seed)
  const { out } = await instar('upgrade build v2.ts --json --title Two')
  descriptor = (JSON.parse(out) as { descriptor: Descriptor }).descriptor
})
afterAll(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})

describe('an upgrade to a program', () => {
  it('rolls back by a copy, even as a patch, unless the author chooses `exact`', () => {
    const upgrade = descriptor.classes[0]!
    const patch = { fields: { ...upgrade, transform: 'none' as const } }
    expect([upgrade.back, chooseRollbackMode(patch, undefined).back, chooseRollbackMode(patch, 'exact').back]).toEqual([
      'copy',
      'copy',
      'exact'
    ])
  })

  it('builds the folder of each process, and checks its command in the files that it runs with', async () => {
    shell('mkdir -p db; echo db > db/db; chmod +x db/db')
    const build = async (worker: string) => {
      const processes = `{ db: { files: 'db', run: ['./db'], env: { DIR: '{data}' } }, worker: { run: ['${worker}'] } }`
      const stack = head.replace("ready: '/'", `$&, after: ['db'], processes: ${processes}`)
      await writeFile(join(folder, 'stack.ts'), `${stack}\nexport default defineUpgrade({ from: api, to: program })`)
      return instar('upgrade build stack.ts --title Stack -o stack --verbose')
    }
    expect((await build('./db')).err).toContain('runs ./db, but')
    const { out } = await build('./serve')
    expect(out).toContain('db for any platform: 1 file')
    expect(out).toMatch(/Files of db.*\n.*added +db/)
  })

  it.each([
    ['defineUpgrade({ from: api, to: program, transform() {} })', 'convert the files with a command'],
    [
      'defineUpgrade({ from: api, to: defineClass(api, class { list() {} }) })',
      'an upgrade between a class and a program'
    ]
  ])('is refused with advice if it is %s', async (code, advice) => {
    await writeFile(join(folder, 'removed.ts'), `${head.replace('{', '{ defineClass,')}\nexport default ${code}`)
    expect(await instar('upgrade build removed.ts --title Two --dry-run')).toMatchObject({
      code: 2,
      err: expect.stringContaining(advice) as string
    })
  })

  it('shows its commands and bundles to signers', async () => {
    const { out } = await instar('proposal show upgrade/proposal.json')
    expect(out).toContain('run: ["./serve","a b"]')
    expect(out).toContain('migrate: ["./serve","up"]')
    expect(out).toContain(`files (linux-arm64): bundle ${descriptor.classes[0]?.program?.files['linux-arm64']}`)
  })

  it.each([
    ['', 1, 'NOT compared. Name their folder too.'],
    [' x64', 1, 'differs   serve'],
    [' x64 arm64', 0, 'match arm64.']
  ])('passes proposal show only with the files of all platforms (%j)', async (files, code, text) => {
    expect(await instar(`proposal show upgrade/proposal.json v2.ts${files}`)).toMatchObject({
      code,
      out: expect.stringContaining(text) as string
    })
  })

  it('is not signed if a file beside the proposal has changed', async () => {
    await cp(join(folder, 'upgrade'), join(folder, 'copy'), { recursive: true })
    await writeFile(
      join(folder, 'copy/bundles', descriptor.classes[0]!.program!.files['linux-x64']!, 'files/serve'),
      'X64'
    )
    expect((await instar('proposal sign copy/proposal.json --keys keys --yes')).err).toContain(
      'does not match its manifest'
    )
  })
})

describe('building the files of a program', () => {
  const build = (folders: Record<string, string>, run = ['./serve']) =>
    buildProgram({ folders, run, ready: '/', config: [] }, join(folder, 'v1.ts'))

  async function buildChanged(change: (copy: string) => Promise<unknown>) {
    const copy = await mkdtemp(join(folder, 'files-'))
    await cp(join(folder, 'x64'), copy, { recursive: true })
    await change(copy)
    return build({ any: copy })
  }

  it("gives the same bundle in another folder, and leaves out Python's cache", async () => {
    const { program } = await buildChanged(copy =>
      cp(join(folder, 'arm64'), join(copy, '__pycache__'), { recursive: true })
    )
    expect(program.files['any']).toBe(descriptor.classes[0]?.program?.files['linux-x64'])
  })

  it('keeps a link inside the folder', async () => {
    const { bundles } = await buildChanged(copy => symlink(join(copy, 'serve'), join(copy, 'alias')))
    expect(bundles[0]?.manifest.links).toEqual([{ path: 'alias', target: 'serve' }])
  })

  it.each<[string, (copy: string) => Promise<unknown>, string]>([
    ['a missing folder', copy => rm(copy, { recursive: true }), 'there is no such folder'],
    ['an empty folder', copy => rm(join(copy, 'serve')), 'the folder has no files'],
    ['a command that is not executable', copy => chmod(join(copy, 'serve'), 0o644), 'run chmod +x'],
    ['a link out of the folder', copy => symlink('../v1.ts', join(copy, 'out')), 'the link out does not lead']
  ])('refuses %s', async (_what, change, text) => {
    await expect(buildChanged(change)).rejects.toThrow(text)
  })

  it('warns if the command does not name the data directory', async () => {
    const { out } = await instar('network create --dry-run --data other --keys keys --class v1.ts')
    expect(out).toContain('does not contain {data}')
    expect((await build({ any: 'x64' }, ['./serve', '--db={data}/db'])).hints).toEqual([])
  })

  it('refuses a whole command line in one string', async () => {
    await expect(build({ any: 'x64' }, ['python3 app.py {data}'])).rejects.toThrow('without a shell')
  })

  it('refuses a folder outside the project, and a platform that no peer reports', async () => {
    await expect(build({ any: join(import.meta.dirname, '../../../docs') })).rejects.toThrow('outside of the project')
    await expect(build({ 'linux-amd64': 'x64' })).rejects.toThrow('unknown platform linux-amd64')
  })
})

describe('a folder or an archive', () => {
  /** Runs a script beside the folder `app-1`, and then tries to create a network from `source`. */
  async function create(script: string, source = 'app-1') {
    const cwd = await mkdtemp(join(folder, 'case-'))
    shell(`mkdir app-1; echo > app-1/serve; chmod +x app-1/serve; ${script}`, cwd)
    return {
      cwd,
      ...(await runInstarInProcess(cwd, `network create --dry-run --program ${source} -- ./serve {data}`.split(' ')))
    }
  }

  it.each([
    ['.env', 'touch app-1/.env'],
    ['a/.env.local', 'mkdir app-1/a; touch app-1/a/.env.local'],
    ['key', 'touch app-1/key; chmod 600 app-1/key']
  ])('is refused with the private file %s, unless the author names it', async (path, script) => {
    for (const source of ['app-1', 'app.tgz']) {
      const packed = `${script}; tar czf app.tgz app-1`
      expect((await create(packed, `${source} --public ke`)).err).toContain(`add --public ${path}`)
      expect((await create(packed, `${source} --public ./${path}`)).out).toContain(`added   ${path}`)
    }
  })

  it('is refused with a file in a private folder', async () => {
    const script = 'mkdir -p app-1/secrets/a; touch app-1/secrets/a/key; chmod 700 app-1/secrets'
    expect((await create(script)).err).toContain('add --public secrets/a/key')
  })

  it('is refused if the keys would lie in the adopted folder', async () => {
    expect((await create('mkdir data', 'app-1 --adopt data --keys data/keys')).err).toContain('could read the keys')
  })

  it.each([
    'mkdir app-1/node_modules; touch app-1/node_modules/.env',
    'touch app-1/.env.example',
    'touch app-1/a; chmod -R go= app-1'
  ])('has no private file after `%s`', async script => expect(await create(script)).toMatchObject({ code: 0 }))

  it.each(['-C full .', 'full'])('gives the same bundle after `tar czf full.tar.gz %s`', async words => {
    shell(
      `rm -rf full; mkdir -p full/bin/empty; cd full/bin; cp ../../x64/serve .; ln serve hard; ln -s empty soft; touch ${'n'.repeat(150)}`
    )
    shell(`tar czf full.tar.gz ${words}`)
    const folders = { any: 'full', 'linux-x64': 'full.tar.gz' }
    const { bundles } = await buildProgram(
      { folders, run: ['bin/serve'], ready: '/', config: [] },
      join(folder, 'v1.ts')
    )
    expect(bundles.map(each => each.manifest.folders)).toEqual([['bin/empty']])
  })

  it.each([
    [
      'dots',
      'touch out; tar czPf a.tgz -C app-1 "../../../../../../../..$PWD/out"; rm out',
      'lies outside the release'
    ],
    ['an absolute path', 'touch out; tar czPf a.tgz "$PWD/out"; rm out', 'lies outside the release'],
    ['a file below a link', 'touch out; ln -s "$PWD" up; tar czf a.tgz up up/out; rm out', 'through the link up'],
    ['a link below a link', 'ln -s app-1 out; ln -s "$PWD" up; tar czf a.tgz up up/out; rm out', 'through the link up'],
    [
      'a hard link to the outside',
      'touch a; ln a b; tar czPf a.tgz --transform "s,^a,$PWD/a,R" a b',
      'lies outside the release'
    ],
    ['a link to the outside', 'ln -s /etc app-1/etc; tar czf a.tgz app-1', 'the link etc does not lead'],
    ['a pipe', 'mkfifo app-1/pipe; tar czf a.tgz app-1', 'is not a plain file'],
    ['a missing end', 'seq 99999 > app-1/n; tar czf b.tgz app-1; head -c 90000 b.tgz > a.tgz', 'not a complete .tar.gz']
  ])('is refused as an archive with %s', async (_, script, text) => {
    const { err, cwd } = await create(script, 'a.tgz')
    expect(err).toContain(text)
    expect(existsSync(join(cwd, 'out'))).toBe(false)
  })

  it('gets a warning of files that name their build folder, also across two chunks', async () => {
    const { out } = await create(
      '(head -c 262140 /dev/zero; echo "$PWD/app-1/lib") > app-1/a; echo "$PWD/app-10" > app-1/b'
    )
    expect(out).toMatch(/The build folder \S+\/app-1 is named in a\. /)
  })

  it('gets that warning for a script that names its bundled interpreter at another place', async () => {
    const scripts = ['/build/env', '/usr', '/instar/release'].map((at, i) => `echo '#!${at}/bin/python' > app-1/${i}`)
    const { out } = await create(
      `mkdir app-1/bin; touch app-1/bin/python; ${scripts.join(';')}; tar czf a.tgz app-1`,
      'a.tgz'
    )
    expect(out.match(/The build folder .*?\. /g)).toEqual(['The build folder /build/env is named in 0. '])
  })
})

it('leaves a complete proposal if a release ends before it is signed', async () => {
  const { out, err } = await instar('release v2.ts --keys keys -o unsigned')
  expect(err).toContain('--yes')
  expect(out).toContain('Saved the unsigned proposal and its code in unsigned/. You may delete these files.')
  expect(await instar('proposal show unsigned/proposal.json v2.ts x64 arm64')).toMatchObject({ code: 0 })
})

describe('the list of files for signers', () => {
  it('comes from the signed manifests, for the author and for a second signer', async () => {
    shell(
      'mkdir next; cp -r v2.ts x64 arm64 next; echo > next/x64/planted; echo > next/x64/serve; chmod 600 next/x64/planted'
    )
    expect((await instar('release next/v2.ts --keys keys --dry-run')).err).toContain('add --public planted')
    const list = 'Files of Notes for linux-x64 since version 1: 1 added, 1 changed\nadded   planted\nchanged serve\n'
    const sign = 'proposal sign out/proposal.json --keys keys --dry-run'
    for (const line of ['upgrade build next/v2.ts -o out --public planted', 'proposal show out/proposal.json', sign])
      expect((await instar(line)).out.replaceAll(/^ +/gm, '')).toContain(list)

    shell('sed -i s/planted/harmless/ out/bundles/*/manifest.json')
    expect((await instar('proposal show out/proposal.json')).out).toContain('linux-x64: NOT shown')
    shell('rm -r out/bundles')
    expect((await instar(sign)).out).toContain('linux-x64: NOT shown')
  })

  it('sums up large folders, and still names a stray file', () => {
    const many = (prefix: string) => Array.from({ length: 100 }, (_, i) => `${prefix}${i}`)
    const changes = {
      className: 'A',
      platform: 'any',
      added: [...many('lib/big/'), 'lib/a/b/stray'],
      removed: many('')
    }
    expect(formatProgramFileChanges([changes], { style: (_, text) => text })).toEqual([
      'Files of A: 101 added, 100 removed (--json lists all)',
      '  added   lib/a/b/stray',
      '  added   lib/big/ (100 files)',
      '  removed ./ (100 files)'
    ])
  })
})
