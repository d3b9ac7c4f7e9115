// Pasta connects a private network to the machine's network. It needs no privileges, because it turns packets into ordinary sockets.

import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { errorCodeOf } from '@instar/formats'
import { maskInheritedFileDescriptors } from './confinement/file-descriptors.js'
import { findExecutable } from './executables.js'
import { toPastaOptions, type ForwardedPort } from './pasta-arguments.js'
import { readProc } from './process-table.js'
import { assertSpawned } from './service-process.js'

/** A shell wrapper that kills pasta's process group when its stdin closes. Otherwise pasta would outlive a crashed peer, and keep its ports. */
const killWithPeerScript =
  'exec 3<&0; (trap "" TERM; read -r _ <&3; kill -KILL 0) > /dev/null 2>&1 & exec "$@" 3<&- < "$0"'
const restartDelayMs = 1000
const startMsMax = 30_000

/** Runs pasta, the user-space networking tool, for one private network, and restarts pasta if it exits. */
export class PastaProcess {
  readonly #arguments: readonly string[]
  #child: ChildProcess | undefined
  #ended: Promise<unknown> = Promise.resolve()
  #output = ''
  #restart: NodeJS.Timeout | undefined
  #isWanted = false

  private constructor(args: readonly string[]) {
    this.#arguments = args
  }

  /**
   * Starts pasta for the network namespace of a process, and waits until the default route exists.
   * @throws an error whose message has advice for the operator
   */
  static async start(pid: number, ports: readonly ForwardedPort[]): Promise<PastaProcess> {
    const options = toPastaOptions(pid, ports, process.getuid?.() === 0)
    const pasta = new PastaProcess([`/proc/${pid}/ns/net`, findPasta(), ...options])
    pasta.#spawn()
    for (const lateAt = performance.now() + startMsMax; !/^eth0\t0{8}\t/m.test(readProc(`${pid}/net/route`));) {
      if (pasta.#child === undefined || performance.now() > lateAt) {
        await pasta.stop()
        const lastLine =
          pasta.#output.split('\n').findLast(line => line !== '' && !line.includes('syslog')) ?? 'no message'
        throw new Error(`pasta does not start (${lastLine}): update the package passt`)
      }
      await delay(5)
    }
    pasta.#isWanted = true
    return pasta
  }

  /** Ends pasta, and waits until its ports are free. */
  async stop(): Promise<void> {
    this.#isWanted = false
    clearTimeout(this.#restart)
    this.#child?.kill('SIGKILL')
    await this.#ended
  }

  #spawn(): void {
    const stdio = ['pipe', 'ignore', 'pipe', ...maskInheritedFileDescriptors(3)] as const
    const options = { cwd: '/', env: {}, stdio: [...stdio], detached: true }
    const child = assertSpawned(spawn('/bin/sh', ['-c', killWithPeerScript, ...this.#arguments], options))
    this.#child = child
    child.stderr?.on('data', (chunk: Buffer) => (this.#output = (this.#output + chunk.toString()).slice(-2000)))
    this.#ended = new Promise(resolve => child.once('close', resolve)).then(() => {
      this.#child = undefined
      this.#maybeRestart()
    })
  }

  #maybeRestart(): void {
    if (!this.#isWanted) return
    this.#restart = setTimeout(() => {
      try {
        this.#spawn()
      } catch {
        // The machine cannot start another process at the moment, so retry later.
        this.#maybeRestart()
      }
    }, restartDelayMs)
  }
}

function findPasta(): string {
  const path = findExecutable('pasta')
  if (path === undefined) throw new Error('`pasta` is not installed: install the package passt')
  try {
    closeSync(openSync('/dev/net/tun', 'r+'))
  } catch (cause) {
    throw new Error(
      `the peer's user cannot open /dev/net/tun (${errorCodeOf(cause)}): run \`modprobe tun\` and \`chmod 666 /dev/net/tun\` as root, or give a container \`--device /dev/net/tun\``,
      { cause }
    )
  }
  return path
}
