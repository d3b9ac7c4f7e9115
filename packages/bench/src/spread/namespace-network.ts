import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'

/** An emulated machine: a Linux network namespace with one link to the other machines. */
export interface NamespaceMachine {
  /** The command prefix that runs a peer inside this namespace. */
  readonly enter: readonly string[]
  /** Returns the bytes that have crossed this machine's link so far, including all headers. */
  traffic(): { readonly received: number; readonly sent: number }
}

/** Linux network namespaces that share one bridge, and have no link to this machine's own network. Creating them needs root. */
export class NamespaceNetwork {
  readonly #holders: ChildProcess[] = []
  #bridge: number | undefined

  async addMachine(uplinkMbits?: number): Promise<NamespaceMachine> {
    if (this.#bridge === undefined)
      runInNamespace((this.#bridge = await this.#createNamespace()), 'ip link add lan up type bridge')
    const pid = await this.#createNamespace()
    runInNamespace(this.#bridge, `ip link add to${pid} up master lan type veth peer name wan netns ${pid}`)
    runInNamespace(
      pid,
      `ip link set lo up; ip link set wan up; ip address add 10.0.0.${this.#holders.length}/24 dev wan`
    )
    if (uplinkMbits !== undefined)
      runInNamespace(pid, `tc qdisc add dev wan root tbf rate ${uplinkMbits}mbit burst 16k latency 200ms`)
    const traffic = () => {
      const counters = /wan: *(.*)/.exec(readFileSync(`/proc/${pid}/net/dev`, 'utf8'))?.[1]?.split(/ +/) ?? []
      return { received: Number(counters[0]), sent: Number(counters[8]) }
    }
    return { enter: ['nsenter', '--net', `--target=${pid}`], traffic }
  }

  stop(): void {
    for (const holder of this.#holders) holder.kill()
  }

  async #createNamespace(): Promise<number> {
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo; exec cat'])
    this.#holders.push(holder)
    await Promise.race([once(holder.stdout, 'data'), once(holder, 'exit')])
    if (holder.exitCode === null && holder.pid !== undefined) return holder.pid
    throw new Error('it needs network namespaces: run it as root')
  }
}

function runInNamespace(pid: number, script: string): void {
  execFileSync('nsenter', ['--net', `--target=${pid}`, 'sh', '-ec', script])
}
