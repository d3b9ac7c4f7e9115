import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import {
  createLocalNetwork,
  createTemporaryFolder,
  DevProcess,
  runInstar,
  type LocalNetwork
} from '@instar/cli/testing'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import type { BenchmarkSuite } from '../suite.js'

interface Subject {
  readonly name: string
  readonly module: string
  readonly url: string
  /** Resolves when the saved module is released. */
  readonly release: () => Promise<unknown>
}

const fastestReleaseArgs = ['--yes', '--schedule', 'eager', '--probation', '0s', '--stable', '0s']
/** The delay between two saves, as a real author would have. It lets the peers finish the previous release. */
const delayBetweenSavesMs = 1000

const toSource = (answer: number): string => `
import { defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const contract = defineContract('Oracle', { answer: query(z.tuple([]), z.int()) })
export default defineClass(contract, class { answer() { return ${answer} } })`

export const devSuite: BenchmarkSuite = {
  name: 'dev',
  summary: 'the time from saving a file to the new answer at one peer, with instar dev and with instar release',
  async run(context) {
    const folder = createTemporaryFolder('instar-')
    const [watched, released] = [join(folder, 'watched.ts'), join(folder, 'released.ts')]
    let answer = 0
    for (const module of [watched, released]) await writeFile(module, toSource(answer))
    const network = await createLocalNetwork({ classes: [released], directory: folder })
    const dev = new DevProcess([watched], folder)
    try {
      const url = (await dev.next('ready')).peers[0]?.http ?? ''
      const byHand = await startManualReleaseSubject(network, released)
      const samples = await measureSelectedCases(context, {
        subjects: [{ name: 'instar dev', module: watched, url, release: () => dev.next('released') }, byHand],
        rounds: context.runs ?? (context.quick ? 2 : 9),
        measure: async subject => ({ 'new answer': await measureSave(subject, ++answer) })
      })
      compareWithBaselines({ suite: 'dev', samples, units: { 'new answer': 'ms' }, baselines: [byHand.name] }).forEach(
        context.report
      )
    } finally {
      await dev.stop()
      await network.stop()
    }
  }
}

async function startManualReleaseSubject(network: LocalNetwork, module: string): Promise<Subject> {
  const peer = network.addPeer('released')
  await peer.start({ words: ['--http', '0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
  const places = ['--data', peer.dataDirectory, '--keys', network.keysDirectory, '-o', join(network.directory, 'out')]
  const release = async (): Promise<void> => {
    const { code, err } = await runInstar(['release', module, ...places, ...fastestReleaseArgs])
    if (code !== 0) throw new Error(err)
  }
  return { name: 'instar release', module, url: peer.httpUrl, release }
}

/**
 * Saves a changed module, and returns the milliseconds until the peer returns the new value. The peer returns that value even before
 * `instar release` exits.
 */
async function measureSave({ module, url, release }: Subject, answer: number): Promise<number> {
  await pause(delayBetweenSavesMs)
  const savedMs = performance.now()
  await writeFile(module, toSource(answer))
  const awaitAnswer = async (): Promise<number> => {
    while ((await (await fetch(new URL('/answer', url))).json()) !== answer) await pause(20)
    return performance.now() - savedMs
  }
  const [ms] = await Promise.all([awaitAnswer(), release()])
  return ms
}
