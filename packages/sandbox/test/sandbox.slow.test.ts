import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, statSync } from 'node:fs'
import { mkdir, mkdtemp, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { dataPaths, type DataPaths } from '@instar/disk'
import { pino } from 'pino'
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { needs } from '../../../test/fixtures/needs.js'
import { asOrdinaryUser, giveToOrdinaryUser } from '../../../test/fixtures/ordinary-user.js'
import { Launcher, type LaunchCommand } from '../src/launcher.js'
import { detectSandbox, startServiceProcess } from '../src/sandbox.js'
import type { SandboxAccess } from '../src/service-command.js'
import { describeProcessExit } from '../src/process-exit.js'
import { findProcessEntry, listChildPids, listDescendantPids, readProc } from '../src/process-table.js'

let folder: string
let paths: DataPaths
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-sandbox-'))
  paths = dataPaths(join(folder, 'peer'))
  for (const name of ['peer', 'peer/state', 'keys', 'media']) {
    await mkdir(join(folder, name))
    await writeFile(join(folder, name, 'marker'), `${name}\n`)
  }
  return () => rm(folder, { recursive: true })
})

async function run(script: string, setting: Parameters<typeof detectSandbox>[1] = {}, reach: SandboxAccess = {}) {
  const { sandbox } = await detectSandbox(paths, setting, [join(folder, 'keys')])
  const launcher = new Launcher({ directory: paths.commands, log: pino({ level: 'silent' }), sandbox })
  const argv = ['sh', '-c', script, folder]
  const exit = await (await launcher.start({ argv, env: {}, reach, version: 1, source: 'migration' })).exited
  return { lines: exit.lastLines, words: describeProcessExit(exit) }
}

describe('the sandbox', needs('bubblewrap'), () => {
  it("shows the operator's grants, but not the keys and the peer's files below them", async () => {
    const grants = { read: [folder], write: [join(folder, 'media')] }
    expect((await run('cat $0/*/marker; echo new > $0/media/marker', grants)).lines).toEqual(['media'])
    expect((await run('touch $0/stray', grants)).words).toContain('Read-only')
    expect((await run('echo > $0/media/marker', grants, { isRehearsal: true })).words).toContain('Read-only')
    expect(await readFile(join(folder, 'media/marker'), 'utf8')).toBe('new\n')
  })

  it('refuses stray writes, and names the option only if the sandbox is the cause', async () => {
    expect((await run('mkdir /stray')).words).toMatch(/Read-only.*protects \/stray.*--set sandbox.write=/)
    expect((await run('touch $0/peer/stray')).words).toContain('Read-only')
    expect((await run('cat $0/media/marker')).words).toContain('--set sandbox.read=')
    expect((await run('cat /etc/no-such-settings')).words).not.toContain('--set')
  })

  it('cannot be undone from inside, even by root', async () => {
    const script = `exec 2> /dev/null; umount $0/keys; unshare -rm sh -c "umount $0/keys; cat $0/keys/marker"
      cat $0/keys/marker; mount -o remount,bind,rw $0
      for path in $0 /proc/sys/kernel/core_pattern /sys/kernel /etc /tmp; do [ -w $path ] && echo $path; done
      for path in /proc/*/fd/*; do [ -d $path ] && echo $path; done`
    expect((await run(script, { read: [folder] })).lines).toEqual(['/tmp'])
  })

  it("mounts nothing through a service's link", async () => {
    const [data, inner] = [join(paths.state, 'data'), join(folder, 'media/inner')]
    for (const link of [data, inner]) await symlink('/etc', link)
    await expect(run(':', {}, { write: [data] })).rejects.toThrow('leads through a link')
    await expect(run(':', { write: [join(folder, 'media'), inner] })).rejects.toThrow('leads through a link')
  })

  it('reports the signal that has ended a command', async () => {
    expect((await run('kill -KILL $$')).words).toBe('SIGKILL')
  })

  it('keeps the environment from bubblewrap, and outlasts a SIGTERM to all processes', async () => {
    const argv = ['sh', '-c', 'echo; read -r line <&3; echo $SECRET > ~/saved']
    const stdio = ['ignore', 'pipe', 'ignore', 'pipe'] as const
    const started = startServiceProcess(
      { argv, env: { SECRET: 'a-password' }, stdio },
      (await detectSandbox(paths)).sandbox
    )
    const { child } = started
    const over = started.ended.then(() => started.kill())
    await once(child.stdout!, 'data')
    for (const name of ['cmdline', 'environ'])
      expect(await readFile(`/proc/${child.pid}/${name}`, 'utf8')).not.toContain('a-password')
    child.kill('SIGTERM')
    await once(child, 'exit')
    child.stdio[3]?.destroy()
    await over
    expect(await readFile(join(paths.home, 'saved'), 'utf8')).toBe('a-password\n')
  })

  it(
    'works with the restrictions of the systemd unit, and hides secrets below system folders',
    needs('root'),
    async () => {
      const inside = `cat /etc/resolv.conf /etc/ssl/marker /etc/keys/marker /usr/local/*/marker; getent hosts localhost`
      const peer = `
      import { dataPaths } from '${import.meta.dirname}/../../disk/dist/index.js'
      import { detectSandbox, startServiceProcess } from '${import.meta.dirname}/../dist/sandbox.js'
      const { sandbox, whyNoSandbox } = await detectSandbox(dataPaths('/usr/local/peer'))
      if (sandbox === undefined) throw new Error(whyNoSandbox)
      const started = startServiceProcess({ argv: ['sh', '-c', '${inside}'], env: {}, stdio: ['ignore', 1, 'ignore'] }, sandbox)
      await started.ended.then(started.kill)`
      // All these mounts exist only in the namespace of this script.
      const machine = `cd $0
      for path in /run /usr/local /etc; do mount -t tmpfs tmpfs $path; done
      mkdir /run/resolve /etc/ssl; echo '# resolver' > /run/resolve/stub; ln -s ../run/resolve/stub /etc/resolv.conf
      echo certificates > /etc/ssl/marker; echo '127.0.0.1 localhost' > /etc/hosts; echo 'hosts: files' > /etc/nsswitch.conf
      cp -a keys /etc; chmod 700 /etc/keys; cp -a peer media /usr/local
      mount -o remount,bind,ro /; HOME=/usr/local/media exec "$@"`
      giveToOrdinaryUser(folder)
      const unit = ['--no-new-privs', '--inh-caps=+net_bind_service', '--ambient-caps=+net_bind_service']
      const words = ['--mount', 'sh', '-ec', machine, folder, ...asOrdinaryUser, ...unit, process.execPath, '-e', peer]
      expect((await promisify(execFile)('unshare', words)).stdout).toMatch(
        /^# resolver\ncertificates\n\S+ +localhost\n$/
      )
    }
  )
})

describe('a launcher with a sandbox', needs('bubblewrap'), () => {
  let launcher: Launcher
  let media: string
  beforeEach(async () => {
    const { sandbox } = await detectSandbox(paths)
    launcher = new Launcher({ directory: paths.commands, log: pino({ level: 'silent' }), sandbox })
    media = join(folder, 'media')
    return () => launcher.killAll()
  })
  const commandOf = (script: string): LaunchCommand => ({
    argv: ['sh', '-c', script],
    cwd: media,
    env: {},
    reach: { write: [media] },
    version: 1,
    source: 'program',
    stopMs: 600_000
  })
  const wrapperOf = (peer: number): number =>
    listChildPids(peer).find(pid => readProc(`${pid}/cmdline`).includes('bwrap\0')) ?? 0
  /** Returns the process id of a prepared sandbox, once it has dropped its rights and waits. */
  const untilWaiting = (peer: number): Promise<number> =>
    vi.waitUntil(
      () =>
        listChildPids(wrapperOf(peer)).some(pid => /^CapEff:\s+0{12}/m.test(readProc(`${pid}/status`))) &&
        wrapperOf(peer),
      30_000
    )

  it('runs a prepared command only at its start', async () => {
    await launcher.prepare(commandOf('cat marker'))
    const pid = await untilWaiting(process.pid)
    await writeFile(join(media, 'marker'), 'later\n')
    const started = await launcher.start(commandOf('cat marker'))
    expect([started.pid, (await started.exited).lastLines]).toEqual([pid, ['later']])
  })

  it.for<[string, (pid: number) => Promise<unknown>, string]>([
    ['the command differs', () => Promise.resolve(), 'echo other > ran'],
    ['its folder was replaced', () => rename(media, `${media}.old`).then(() => mkdir(media)), 'echo > ran'],
    [
      'it was killed',
      pid => vi.waitUntil(() => !existsSync(`/proc/${pid}`) || !process.kill(pid, 'SIGKILL'), 30_000),
      'echo > ran'
    ]
  ])('does not use a prepared sandbox if %s', async ([, change, script]) => {
    await launcher.prepare(commandOf('echo > ran'))
    const pid = await untilWaiting(process.pid)
    const waiting = [pid, ...listDescendantPids(pid)]
    await change(pid)
    const started = await launcher.start(commandOf(script))
    expect([started.pid === pid, (await started.exited).code]).toEqual([false, 0])
    await rm(join(media, 'ran'))
    await launcher.discardPrepared()
    await vi.waitUntil(() => waiting.every(each => findProcessEntry(each) === undefined), 30_000)
    expect([existsSync(join(media, 'ran')), await readdir(paths.commands)]).toEqual([false, []])
  })

  async function startPeer(script: string, then: string) {
    const code = `
      import { dataPaths } from '${import.meta.dirname}/../../disk/dist/index.js'
      import { detectSandbox, Launcher } from '${import.meta.dirname}/../dist/index.js'
      import { pino } from 'pino'
      const [paths, command] = [dataPaths('${paths.root}'), ${JSON.stringify(commandOf(script))}]
      const launcher = new Launcher({ directory: paths.commands, log: pino({ level: 'silent' }), ...(await detectSandbox(paths)) })
      await launcher.prepare(command)
      ${then}
      console.log()`
    const peer = spawn(process.execPath, ['-e', code], { cwd: import.meta.dirname })
    onTestFinished(() => void peer.kill('SIGKILL'))
    await once(peer.stdout, 'data')
    return {
      pid: peer.pid!,
      async crash() {
        const others = listDescendantPids(peer.pid!)
        peer.kill('SIGKILL')
        await vi.waitUntil(() => others.every(each => findProcessEntry(each) === undefined), 30_000)
      }
    }
  }

  it('ends a prepared sandbox at once if the peer crashes, and never runs its command', async () => {
    const peer = await startPeer('echo > ran', '')
    await untilWaiting(peer.pid)
    await peer.crash()
    expect(await readdir(media)).toEqual(['marker'])
  })

  it('lets a prepared command that has begun save its data if the peer crashes', async () => {
    const script = 'trap "sleep 0.2; echo > saved; exit" TERM; echo > ran; sleep 600 & wait'
    const peer = await startPeer(script, 'await launcher.start(command)')
    await vi.waitUntil(() => existsSync(join(media, 'ran')), 30_000)
    await peer.crash()
    expect(await readdir(media)).toContain('saved')
  })

  it('knows the files that its commands have open or mapped', needs('python3'), async () => {
    const map = `import ctypes, os, time; c = ctypes.CDLL(None); f = os.open('mapped', os.O_RDWR)
c.mmap(None, 1, 3, 1, f, 0); os.close(f); os.mkdir('ready'); time.sleep(600)`
    await launcher.start(commandOf(`echo > closed; echo > mapped; exec 7> open; python3 -c "${map}"`))
    await vi.waitUntil(() => existsSync(join(media, 'ready')), 30_000)
    const open = await launcher.openFiles()
    const isOpen = (name: string) => open?.has(statSync(join(media, name)).ino)
    expect(['closed', 'mapped', 'open'].map(isOpen)).toEqual([false, true, true])
  })
})
