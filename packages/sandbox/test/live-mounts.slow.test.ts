import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../test/fixtures/needs.js'
import { asOrdinaryUser } from '../../../test/fixtures/ordinary-user.js'

/** Waits for its input, and then prints the files, sockets and pipes that it can use. */
const command = `
const { O_WRONLY, O_NONBLOCK } = fs.constants
process.stdin.once('data', async () => {
  await events.once(net.createServer().listen('own/socket'), 'listening')
  const used = [fs.readFileSync('mount/link', 'utf8').trim(), ...fs.readdirSync('mount/keys')]
  for (const folder of process.argv.slice(1)) {
    await events.once(net.connect(folder + '/socket'), 'connect').then(() => used.push(folder + '/socket'), () => {})
    try { fs.openSync(folder + '/pipe', O_WRONLY | O_NONBLOCK); used.push(folder + '/pipe') } catch {}
  }
  console.error(used.join(' '))
  process.exit()
})
console.log()`

const early = ['single', 'mount']
/** These folders get their socket and their pipe only after the start of the command. */
const late = ['mount/a:b,c', 'mount/disk', 'grant']

const peer = (isRehearsal: boolean): string => `
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { openSync } from 'node:fs'
import { createServer } from 'node:net'
import { resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { pino } from 'pino'
import { dataPaths } from '@instar/disk'
import { detectSandbox, Launcher } from '../dist/index.js'
process.chdir(process.argv[1])
const { early, late, command } = ${JSON.stringify({ early, late, command })}
function serve(folder) {
  createServer().listen(folder + '/socket')
  execFileSync('mkfifo', [folder + '/pipe'])
  openSync(folder + '/pipe', 'r+')
}
early.forEach(serve)
const paths = dataPaths(resolve('peer'))
const found = await detectSandbox(paths, { write: [resolve('grant')] }, [resolve('mount/keys')])
const live = ['mount', 'single/socket', 'single/pipe'].map(each => resolve(each))
const { streams, exited } = await new Launcher({ directory: paths.commands, log: pino({ level: 'silent' }), ...found }).start({
  argv: [process.execPath, '-e', command, 'own', ...early, ...late], cwd: process.cwd(), env: {}, version: 1, source: 'exec',
  reach: { isRehearsal: ${isRehearsal}, live, read: live, write: [resolve('own')] }
})
const output = text(streams.stderr)
await once(streams.stdout, 'readable')
late.forEach(serve)
streams.stdin.on('error', () => {}).end('go')
console.log(await output)
await exited
process.exit()`

/** @param more further commands that prepare the machine. All mounts exist only in a namespace of the test */
async function run(user: readonly string[], isRehearsal: boolean, more = ''): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-live-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const machine = `(cd $0; mkdir -p peer own single mount/keys ${late.join(' ')}; mount -t tmpfs tmpfs mount/disk
    echo file > mount/disk/file; ln -s disk/file mount/link; touch mount/keys/key; chmod -R 777 .; ${more}); exec "$@"`
  const words = ['--mount', 'sh', '-ec', machine, folder, ...user, process.execPath, '-e', peer(isRehearsal), folder]
  return (await promisify(execFile)('unshare', words, { cwd: import.meta.dirname })).stdout.trim()
}

describe('live mounts', needs('root', 'bubblewrap'), () => {
  it('give their sockets and pipes to a live command', async () => {
    const all = [...early, ...late].map(each => `${each}/socket ${each}/pipe`)
    expect(await run(asOrdinaryUser, false)).toBe(`file own/socket ${all.join(' ')}`)
  })

  it.for([
    ['root', []],
    ['an ordinary user', asOrdinaryUser]
  ] as const)('R23: give a rehearsal of %s only their files', async ([, user]) => {
    expect(await run(user, true)).toBe('file own/socket')
  })

  it('R23: keep a rehearsal from starting if one allows no overlay', async () => {
    // Linux stacks only two overlays.
    const overlays = `mount -t tmpfs tmpfs own; cd own; mkdir a b c; mkdir -m 777 upper work
      mount -t overlay -o lowerdir=a:b overlay c; mount -t overlay -o lowerdir=c,upperdir=upper,workdir=work overlay ../grant`
    expect(await run(asOrdinaryUser, true, overlays)).toMatch(
      /^the peer cannot isolate the folder \S+grant, whose file/
    )
  })
})
