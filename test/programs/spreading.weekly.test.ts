import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { instarExecutablePath, runInstar, type LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { createNetwork, network } from '../fixtures/network.js'

const quickly = '--yes --irreversible --schedule eager --probation 0s --stable 0s'.split(' ')
const allowed = { words: ['--allow-programs'] }
const bundlesOf = (peer: LocalPeer): string => join(peer.dataDirectory, 'bundles')

/** Creates a network whose program has files for this platform, and for one that no peer has. */
async function createProgram() {
  const folder = await mkdtemp(join(tmpdir(), 'instar-spreading-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const module = join(folder, 'program.ts')
  const write = (path: string, content: string | Uint8Array) => writeFile(join(folder, path), content)
  for (const name of ['here', 'other']) await mkdir(join(folder, name))
  await write('here/main.cjs', `require('http').createServer((_, answer) => answer.end('""')).listen(process.argv[2])`)
  await write('other/main.cjs', '// 1')
  const ballast = randomBytes(300_000)
  await write('here/ballast', ballast)
  await write(
    'program.ts',
    `import { defineContract, defineProgram, get, json } from '@instar/simulator-runtime'
    export default defineProgram(defineContract('Site', { read: get('/', json()) }), {
      files: { any: './here', 'aix-ppc64': './other' }, run: ['{node}', 'main.cjs', '{port}'], ready: '/' })`
  )
  await createNetwork({ classes: [module] })
  const keys = ['--keys', network.keysDirectory]
  const out = join(folder, 'out')
  const releaseWords = ['release', module, ...quickly, ...keys, '--out', out]
  return {
    write,
    ballast,
    releaseWords,
    release: (...words: string[]) => runInstar([...releaseWords, ...words]),
    publish: (...words: string[]) =>
      runInstar(['proposal', 'publish', join(out, 'proposal.json'), '--irreversible', ...keys, ...words])
  }
}

async function textsAt(peer: LocalPeer): Promise<string[]> {
  const paths = (await readdir(bundlesOf(peer))).map(id => join(bundlesOf(peer), id, 'files/main.cjs'))
  return Promise.all(paths.filter(path => existsSync(path)).map(path => readFile(path, 'utf8')))
}

test('a release with only a ticket and keys sends a delta, and leaves all platforms but no peer behind', async () => {
  const { write, ballast, release } = await createProgram()
  const [only] = (await network.startPeers(['only'], allowed)) as [LocalPeer]
  await write('here/ballast', Buffer.concat([Buffer.from('moved'), ballast]))
  await write('other/main.cjs', '// 2')
  const ran = await release('--ticket', await network.ticket(), '--json')
  expect(ran, ran.out).toMatchObject({ code: 0, err: '' })
  expect(ran.out).toMatch(/"deltaBytes":\d{1,3}\}[^]*"holders":\["[^]*"committed":1,"peers":1,"done":true/)
  expect(ran.out).toContain('"blockers":[]')
  expect(await textsAt(only)).toContain('// 2')
  expect(await only.status()).toMatchObject({ floor: 2, peers: [], problems: [] })
})

test('a release with an invitation in place of the ticket works, and warns that the invitation is secret', async () => {
  const { write, release } = await createProgram()
  const [only] = (await network.startPeers(['only'], allowed)) as [LocalPeer]
  await write('other/main.cjs', '// 2')
  const invited = await runInstar(['invite', '--data', only.dataDirectory, '--keys', network.keysDirectory])
  const ran = await release('--ticket', invited.out.trim(), '--no-wait')
  expect(ran.code, ran.err).toBe(0)
  expect(ran.err).toContain('the value of --ticket contains a secret')
})

test('a release with only a targets key fails if no member signs a timestamp', async () => {
  const { write, release } = await createProgram()
  await network.startPeers(['only'], allowed)
  const keys = join(network.directory, 'author')
  await cp(network.keysDirectory, keys, { recursive: true, filter: path => !/(snapshot|timestamp)-/.test(path) })
  await write('other/main.cjs', '// 2')
  const ran = await release('--ticket', await network.ticket(), '--keys', keys, '--no-wait', '--timeout', '15s')
  expect(ran.err).toContain('no peer with online keys signed a new timestamp')
})

test('after a cancelled job has taken the only copy of its code, the next release asks to supersede it', async () => {
  const { write, release, releaseWords } = await createProgram()
  const [only] = (await network.startPeers(['only'], {
    words: [...allowed.words, '--set', 'bundleMbits.down=0.5']
  })) as [LocalPeer]
  const visit = ['--ticket', await network.ticket(), '--no-wait']
  await write('here/large', randomBytes(8_000_000))
  const job = spawn(process.execPath, [instarExecutablePath, ...releaseWords, ...visit], { stdio: 'ignore' })
  onTestFinished(() => void job.kill('SIGKILL'))
  await only.until('downloads', ({ versions }) => (versions.at(-1)?.progress?.done ?? 0) > 400_000, 90_000)
  job.kill()
  await once(job, 'exit')
  await write('here/large', 'small')
  expect((await release(...visit)).err).toContain('build again with --supersedes 2')
  expect(await release(...visit, '--supersedes', '2')).toMatchObject({ code: 0, err: '' })
  await only.until('has committed', ({ floor }) => floor === 3)
})

test('a release fails if no other member can store its code, and can be published again', async () => {
  const { write, release, publish } = await createProgram()
  const [author, other] = (await network.startPeers(['author', 'other'], allowed)) as [LocalPeer, LocalPeer]
  await other.until('serves', ({ served }) => served !== undefined)
  await rm(join(bundlesOf(other), '.partial'), { recursive: true })
  await write('other/main.cjs', '// 2')
  const ran = await release('--data', author.dataDirectory, '--no-wait', '--timeout', '8s')
  expect(ran.err).toContain('no other member has its bundle')
  expect(ran.code).not.toBe(0)
  await other.stop()
  expect((await publish('--data', author.dataDirectory, '--wait', '1s')).out).toContain('no other member has the code')
  await other.start()
  await author.stop()
  expect((await publish('--ticket', await network.ticket(), '--wait', '0s')).err).toContain('leave out --wait 0s')
  expect(await publish('--ticket', await network.ticket())).toMatchObject({ code: 0, err: '' })
  expect(await textsAt(other)).toContain('// 2')
})

test('a download under a rate limit shows its progress, is no problem, and continues after a kill', async () => {
  const { write, release } = await createProgram()
  const [author, slow] = (await network.startPeers(['author', 'slow'], {
    words: [...allowed.words, '--set', 'bundleMbits.down=0.5']
  })) as [LocalPeer, LocalPeer]
  await write('here/large', randomBytes(8_000_000))
  const released = release('--data', author.dataDirectory, '--no-wait', '--timeout', '1m')
  const status = await slow.until(
    'has two pieces',
    ({ versions }) => (versions.at(-1)?.progress?.done ?? 0) > 800_000,
    90_000
  )
  expect(status.problems).toEqual([])
  const words = /downloading .+ of .+\/s, about .+ left/
  for (const command of ['status', 'why'])
    expect((await runInstar([command, '--data', slow.dataDirectory])).out).toMatch(words)
  await slow.kill()
  // The author's peer loses the first piece, so the download can only finish if it has kept that piece.
  const [id = ''] = await readdir(join(bundlesOf(slow), '.partial'))
  await writeFile(join(bundlesOf(author), id, 'files/large'), 'lost', { flag: 'r+' })
  await slow.start({ words: ['--set', 'bundleMbits='] })
  expect(await released).toMatchObject({ code: 0, out: expect.stringMatching(words) as string })
})
