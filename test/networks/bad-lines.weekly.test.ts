import { expect, test } from 'vitest'
import { needsLab } from '../fixtures/lab/lab.js'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import {
  call,
  onPort4001,
  runInstarAtPeer,
  startPeerBehindRouter,
  startPeerOnMachine,
  startPublicServer,
  untilCommitted,
  untilRelays,
  writeLargePatch
} from './homes.js'

test(
  '20 MB arrive at 256 kbit/s on one connection, while calls and a halt get through',
  { ...needsLab(), timeout: 1_500_000 },
  async () => {
    const { lab, machine, server } = await startPublicServer()
    // Anna downloads from the server, and through the relay from Ben.
    const [anna, ben] = [await startPeerBehindRouter(lab, 'random'), await startPeerBehindRouter(lab, 'keeping')]
    const sockets = () => machine.sh(`ss -Htn state established dst ${anna.home.router.ip}`).match(/\S+:\d+/g)
    const before = sockets()
    anna.home.line.limit(256)
    await network.upgrade(server, { modules: [await writeLargePatch(20e6)], schedule: 'manual' })
    const startedMs = performance.now()
    const phase = async () => (await anna.status()).versions.find(({ version }) => version === 2)?.phase
    const durationsMs: number[] = []
    const callUntil = async (isDone: () => boolean | Promise<boolean>) => {
      while (!(await isDone())) {
        const { result, durationMs } = await ben.control.call({
          peer: anna.id,
          method: 'deposit',
          args: [1],
          timeoutMs: 15_000
        })
        expect(result).toBe(durationsMs.push(durationMs))
      }
    }
    const signed = ['--yes', '--keys', network.keysDirectory, '--wait', '0s']
    await callUntil(() => anna.home.line.receivedBytes() > 3e6)
    await runInstarAtPeer(
      server,
      'halt',
      '2',
      '--reason',
      'a test',
      ...signed,
      '--out',
      `${network.directory}/halt.json`
    )
    // A halt that waited for the download would need several more minutes.
    await expect.poll(phase, { timeout: 120_000 }).toBe('halted')
    await runInstarAtPeer(
      server,
      'resume',
      '2',
      '--reason',
      'a test',
      ...signed,
      '--out',
      `${network.directory}/resume.json`
    )
    await callUntil(async () => (await phase()) === 'waiting')
    expect(sockets()).toEqual(before)
    const seconds = Math.round((performance.now() - startedMs) / 1000)
    console.info(
      `The download took ${seconds} s. The slowest of ${durationsMs.length} calls took ${Math.round(Math.max(...durationsMs))} ms.`
    )
  }
)

test(
  'an upgrade loses no relayed call on lines with 150 ms of delay and 2 % loss',
  { ...needsLab('python3', 'TAP devices'), timeout: 600_000 },
  async () => {
    const { lab } = await startPublicServer(onPort4001, 'ledger/v1')
    const startFarAway = async (kind: 'keeping' | 'random') => {
      const home = await lab.addHome(kind)
      await home.line.impair({ delayMs: 150, loss: 0.02 })
      const peer = await startPeerOnMachine(await home.addMachine())
      await untilRelays(peer, 1)
      return peer
    }
    const [anna, ben] = [await startFarAway('keeping'), await startFarAway('random')]
    const over = new AbortController()
    const upgrade = async () => {
      await network.upgrade(anna, { modules: [fixtureModule('ledger/v2')], stable: '10s' })
      for (const peer of network.peers) await untilCommitted(peer, 2, 300_000)
    }
    const keepCalling = async (from: typeof anna, to: typeof anna) => {
      const lines: number[] = []
      while (!over.signal.aborted) expect(await call(from, to, 'add', lines.length)).toBe(lines.push(lines.length))
      expect(await call(from, to, 'lines')).toEqual(lines)
      console.info(`${lines.length} calls ran once each.`)
    }
    await Promise.all([keepCalling(anna, ben), keepCalling(ben, anna), upgrade().finally(() => over.abort())])
  }
)
