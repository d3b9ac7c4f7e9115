import { readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { LocalPeer, runInstar, type LocalNetwork } from '@instar/cli/testing'
import { expect } from 'vitest'
import { createFakedClock, type FakedClock } from '../faults/faked-clock.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork } from '../fixtures/network.js'

/** A network of the counter service, whose peers and commands share one fake date. No peer has online keys, as in the README. */
export class FakeDateNetwork {
  #patches = 0

  private constructor(
    readonly network: LocalNetwork,
    readonly clock: FakedClock,
    readonly first: LocalPeer
  ) {}

  /** Creates the network on day 0, and starts its first peer. */
  static async create(): Promise<FakeDateNetwork> {
    const network = await createNetwork({ classes: [fixtureModule('counter')] })
    const calendar = new FakeDateNetwork(
      network,
      await createFakedClock(join(network.directory, 'clock')),
      network.addPeer('first')
    )
    await symlink(join(import.meta.dirname, '../../node_modules'), join(network.directory, 'node_modules'))
    await calendar.start(calendar.first)
    return calendar
  }

  /** Starts a peer on its previous port. */
  start(peer: LocalPeer): Promise<void> {
    const address = peer.addresses[0]?.replace(/\/p2p\/.*/, '')
    return peer.start({ env: this.clock.env, enter: [], words: ['--listen', address ?? '/ip4/127.0.0.1/tcp/0'] })
  }

  /** Starts a new peer with a ticket, and waits until it has joined. */
  async join(name: string, ticket: string): Promise<LocalPeer> {
    const peer = new LocalPeer(name, join(this.network.directory, name), async () => ticket)
    this.network.peers.push(peer)
    await this.start(peer)
    await peer.until('has joined', ({ joined }) => joined)
    await this.first.until(`knows ${name}`, ({ peers }) => peers.some(each => each.peer === peer.id))
    return peer
  }

  /** Stops all peers, sets the fake date to `day`, and starts the peers in `running`. */
  async goTo(day: number, running: readonly LocalPeer[] = this.network.peers): Promise<void> {
    await Promise.all(this.network.peers.map(peer => peer.stop()))
    await this.clock.setDays(day)
    await Promise.all(running.map(peer => this.start(peer)))
    for (const peer of running)
      await peer.until(
        'has heard the others',
        ({ peers }) => peers.filter(each => each.reachable).length >= running.length - 1
      )
  }

  /** Runs a command at a peer. */
  run(peer: LocalPeer, ...words: readonly string[]) {
    return runInstar([...words, '--data', peer.dataDirectory], this.clock.env)
  }

  /** Runs a command with the keys at the first peer, and returns its output. The command must succeed. */
  async sign(...words: readonly string[]): Promise<string> {
    const { code, out, err } = await this.run(this.first, ...words, '--keys', this.network.keysDirectory)
    expect(code, `${words.join(' ')}: ${err}${out}`).toBe(0)
    return out
  }

  /** Like {@link sign}, for a command that asks for confirmation and saves a proposal. */
  propose(...words: readonly string[]): Promise<string> {
    return this.sign(...words, '--yes', '--out', join(this.network.directory, 'change.json'))
  }

  /** Writes a new patch of the counter, and returns the arguments that build it into the folder `out`. */
  async patch(schedule = 'rolling:1'): Promise<{ words: string[]; out: string }> {
    const out = join(this.network.directory, `patch-${++this.#patches}`)
    await writeFile(
      `${out}.ts`,
      `${await readFile(fixtureModule('counter'), 'utf8')}\nexport const patch = ${this.#patches}\n`
    )
    const times = ['--stable', '1s', '--probation', '0s', '--retire-after', '0s', '--no-check']
    return { words: [`${out}.ts`, '--title', 'a patch', '--schedule', schedule, ...times, '--out', out], out }
  }

  async release(schedule?: string): Promise<void> {
    await this.sign('release', ...(await this.patch(schedule)).words, '--yes', '--no-wait')
  }
}
