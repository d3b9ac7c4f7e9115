// These tests run a peer as a service: in the same way as systemd and containers do, with the examples from docs/operating/peers.md.
// They also test a forwarded port, commands by another user, and `instar peer stop`.

import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { encodeTicket, parseTicket } from '@instar/formats'
import { createLocalNetwork, LocalPeer, runInstar, type LocalNetwork } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startForwarder, type Forwarder } from '../fixtures/forwarder.js'
import { fixtureModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { listHostPids } from '../fixtures/processes.js'

const clone = join(import.meta.dirname, '../..')
const command = join(clone, 'bin/instar')
const page = await readFile(join(clone, 'docs/operating/peers.md'), 'utf8')
/** The `PATH` that systemd passes to programs. */
const plainPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
const loopback = ['--listen', '/ip4/127.0.0.1/tcp/0']

const run = promisify(execFile)

const asNobody = ['--reuid=65534', '--regid=65534', '--clear-groups', command]

let network: LocalNetwork
let behind: LocalPeer
let forwarder: Forwarder
/** A peer that has joined the network. Each test starts and stops it. */
let service: LocalPeer
const started = new Set<ChildProcess>()

beforeAll(async () => {
  forwarder = await startForwarder()
  network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
  behind = network.addPeer('behind')
  await behind.start({ words: ['--announce', `/ip4/127.0.0.1/tcp/${forwarder.port}`] })
  forwarder.to(portOf(behind.addresses[1]!))
  service = new LocalPeer('service', join(network.directory, 'service'), async () => {
    const invited = await runInstar([
      'invite',
      '--data',
      behind.dataDirectory,
      '--keys',
      join(network.directory, 'keys')
    ])
    const ticket = parseTicket(invited.out.trim())
    return encodeTicket({ ...ticket, addresses: ticket.addresses.filter(each => portOf(each) === forwarder.port) })
  })
})
afterAll(async () => {
  await service.kill()
  for (const child of started) child.kill('SIGKILL')
  await network.stop()
  await forwarder.close()
})

function portOf(address: string): number {
  return Number(/\/tcp\/(\d+)/.exec(address)?.[1])
}

/** Returns the page's first code block that has the given language and contains the given text. */
function shown(language: string, containing: string): string {
  const blocks = [...page.matchAll(/^```(\w+)\n([\s\S]*?)^```/gm)].filter(([, of]) => of === language)
  const found = blocks.map(([, , text = '']) => text).find(text => text.includes(containing))
  if (found === undefined) throw new Error(`the page shows no ${language} with ${containing}`)
  return found
}

interface Service {
  readonly child: ChildProcess
  /** Resolves when the program has ended, with its exit code and its whole output. */
  readonly ended: Promise<{ readonly code: number | null; readonly out: string }>
}

/** Starts a program without a shell, as a service manager does, and waits until the peer is running. */
async function startService(
  words: readonly string[],
  env: Readonly<Record<string, string>>,
  cwd = '/'
): Promise<Service> {
  const [program = '', ...args] = words
  const child = spawn(program, args, { cwd, env: { PATH: plainPath, ...env }, stdio: ['ignore', 'pipe', 'pipe'] })
  started.add(child)
  let out = ''
  const runs = Promise.withResolvers<undefined>()
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => {
      out += text
      if (out.includes('Press Ctrl-C to stop')) runs.resolve(undefined)
    })
  const ended = once(child, 'close').then(([code]) => {
    started.delete(child)
    runs.reject(new Error(`it ended (${String(code)}): ${out}`))
    return { code: code as number | null, out }
  })
  await runs.promise
  return { child, ended }
}

test('a peer that knows only a forwarded port can call the peer behind it', async () => {
  await service.start()
  const call = { peer: behind.id, version: 1, method: 'value', args: [], timeoutMs: 60_000 }
  expect(await service.control.call(call)).toMatchObject({ peer: behind.id, result: 0 })
  expect(forwarder.count).toBeGreaterThan(0)
})

test('instar peer stop returns once the process has ended, so that the data directory can be copied', async () => {
  const { host } = await service.until('has a host', status => status.host.pid !== undefined)
  const processes = [service.pid, host.pid]
  const ran = await runInstar(['peer', 'stop', '--data', service.dataDirectory])
  // An exited process stays listed as a zombie until its parent reaps it. Check for its executable instead, which a zombie lacks.
  expect(processes.filter(pid => existsSync(`/proc/${pid}/exe`))).toEqual([])
  expect(ran).toMatchObject({ code: 0, err: '' })
  expect(ran.out).toMatch(/The peer has stopped\.\n$/)
  expect(await readdir(service.dataDirectory)).not.toContain('pid')
})

test(
  'the entry point of a container joins once, leaves no zombies, and stops with its container',
  needs('root'),
  async () => {
    const secret = join(network.directory, 'ticket.txt')
    await writeFile(secret, await network.ticket(), { mode: 0o600 })
    const script = join(network.directory, 'entry-point.sh')
    await writeFile(script, replaced(shown('sh', '/run/secrets'), { '/run/secrets/instar-ticket': secret }))
    const asFirstProcess = ['unshare', '--pid', '--fork', '--mount-proc', 'sh', script, ...loopback]
    const data = join(network.directory, 'container')
    const env = { INSTAR_DATA: data, PATH: `${join(clone, 'bin')}:${plainPath}` }

    const joined = await startService(asFirstProcess, env)
    const [first] = await listHostPids(joined.child.pid!)
    expect(await readFile(`/proc/${first}/status`, 'utf8')).toMatch(/^NSpid:\t\d+\t1$/m)
    // Each check of a program leaves such an orphan, which stays a zombie until process 1 collects it.
    const inside = ['--target', `${first}`, '--pid', '--mount']
    const orphan = (await run('nsenter', [...inside, 'sh', '-c', 'sleep 0.2 & echo $!'])).stdout.trim()
    await expect.poll(() => readdir(`/proc/${first}/root/proc`), { timeout: 10_000 }).not.toContain(orphan)
    process.kill(first!, 'SIGTERM')
    expect(await joined.ended).toMatchObject({ code: 0, out: expect.stringMatching(/Stopped\.\n$/) as string })

    const again = await startService(asFirstProcess, env)
    // Run the command outside of the container, where the peer has a different process id.
    expect(await runInstar(['peer', 'stop', '--data', data])).toMatchObject({ code: 0 })
    expect(await again.ended).toMatchObject({ code: 0 })
  }
)

test('the commands of the systemd unit start a peer and stop it cleanly', async () => {
  const unit = (await run(command, ['peer', 'start', '--install', '--dry-run', '--data', service.dataDirectory])).stdout
  const wordsOf = (name: string) => new RegExp(`^${name}=-?(.*)$`, 'm').exec(unit)![1]!.split(' ')
  const { child, ended } = await startService(wordsOf('ExecStart'), {})
  const processes = [child.pid, ...(await listHostPids(child.pid!))]
  const [program = '', ...args] = wordsOf('ExecStop')
  await run(program, args, { cwd: '/', env: { PATH: plainPath } })
  // systemd now signals all processes that are left.
  expect(processes.filter(pid => existsSync(`/proc/${pid}/exe`))).toEqual([])
  expect(await ended).toMatchObject({ code: 0, out: expect.stringMatching(/Stopped\.\n$/) as string })
})

test('a peer that npx has started stops together with npx, which does not forward SIGTERM', async () => {
  const words = ['npx', '--offline', 'instar', 'peer', 'start', '--data', service.dataDirectory]
  const { child, ended } = await startService(words, process.env as Record<string, string>, clone)
  child.kill('SIGTERM')
  // Waiting for npx's output to end also waits for the peer, because the peer inherits that stream.
  expect((await ended).out).toMatch(/Stopped\.\n$/)
})

describe('a second user', needs('root', 'a clone that all users can read'), () => {
  const ranAsNobody = async (...words: readonly string[]) =>
    run('setpriv', [...asNobody, ...words], { env: { PATH: plainPath } }).then(
      () => ({ code: 0 }),
      (thrown: unknown) => thrown as { code: number; stdout: string; stderr: string }
    )

  test('gets an error that names the owner of the peer', async () => {
    const commands = [['status'], ['peer', 'start'], ['peer', 'reset', '--yes']]
    const all = await Promise.all(commands.map(words => ranAsNobody(...words, '--data', behind.dataDirectory)))
    for (const ran of all) {
      const sentence = /^instar: The user nobody may not use \S+, which belongs to root: .+ \(AccessDenied\)\n$/
      expect(ran).toMatchObject({ code: 4, stdout: '', stderr: expect.stringMatching(sentence) as string })
    }
  })
})

function replaced(text: string, values: Readonly<Record<string, string>>): string {
  return Object.entries(values).reduce((all, [from, to]) => all.replaceAll(from, to), text)
}
