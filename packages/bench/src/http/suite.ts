import { createLocalNetwork } from '@instar/local-network'
import { fixture } from '../fixture.js'
import { measureCases } from '../measurement/cases.js'
import { compare } from '../measurement/measurement.js'
import { cpuTimeMs, findInTree } from '../processes/usage.js'
import { Worker } from '../processes/worker.js'
import { drive } from '../measurement/drive.js'
import { loadUnits } from '../measurement/load.js'
import type { Suite } from '../suite.js'
import { LeanClient } from './lean-client.js'

interface Subject {
  readonly name: string
  readonly port: number
  readonly headers?: string
  /** Returns the processor time of the proxy so far, without the program and the client. */
  readonly cpuMs: () => number
}

const bytes = 100
const baseline = 'http-proxy-3'
const loads = [
  { line: 'GET /notes/7', body: '' },
  { line: 'POST /notes', body: JSON.stringify('x'.repeat(bytes - 2)) }
].flatMap(request => [64, 1].map(inFlight => ({ ...request, inFlight })))

/** Compares a peer's HTTP listener with a plain reverse proxy. Both forward requests to the same server process. */
export const httpSuite: Suite = {
  name: 'http',
  summary: 'requests that a peer pipes to a program, compared with http-proxy-3',
  async run(context) {
    const { runs, quick, signal, report, progress } = context
    progress('starting a peer with a program')
    const network = await createLocalNetwork({ classes: [fixture('bench-program')] })
    const proxy = new Worker<number, number>(new URL('proxy/main.js', import.meta.url), signal)
    try {
      const peer = network.addPeer('one')
      await peer.start({ words: ['--allow-programs', '--http', '0'] })
      await peer.until('serves its program', ({ served }) => served !== undefined)
      const program = (await (await fetch(`${peer.httpUrl}/about`)).json()) as { port: number }
      const programPid = findInTree(peer.pid ?? 0, `main.js\0${program.port}`)
      const secret = await network.createToken('bench', '--method', 'read', '--method', 'add')
      const instar = { port: Number(new URL(peer.httpUrl).port), cpuMs: () => cpuOf(peer.pid) - cpuOf(programPid) }
      const subjects: Subject[] = [
        { name: baseline, port: await proxy.ask(program.port), cpuMs: () => cpuOf(proxy.pid) },
        { name: 'Instar', ...instar },
        { name: 'Instar, scoped token', ...instar, headers: `Authorization: Bearer ${secret}\r\n` }
      ]
      for (const load of loads) {
        const caseOf = (subject: string): string => `${load.line}, ${load.inFlight} in flight: ${subject}`
        const samples = await measureCases(context, {
          subjects,
          caseOf,
          rounds: runs ?? (quick ? 3 : 5),
          warmUps: 1,
          measure: (subject, isWarmUp) => measure(subject, load, (quick ? 200 : 800) * (isWarmUp ? 2 : 1))
        })
        compare({ suite: 'http', samples, units: loadUnits, baselines: [baseline], caseOf }).forEach(report)
      }
    } finally {
      await Promise.all([proxy.end(), network.stop()])
    }
  }
}

function cpuOf(pid = 0): number {
  return cpuTimeMs(pid) ?? NaN
}

async function measure(
  { port, headers = '', cpuMs }: Subject,
  { line, body, inFlight }: (typeof loads)[number],
  durationMs: number
): Promise<Record<string, number>> {
  const content = body === '' ? '' : `Content-Type: application/json\r\nContent-Length: ${body.length}\r\n`
  const request = `${line} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\n${headers}${content}\r\n${body}`
  const clients = Array.from({ length: inFlight }, () => new LeanClient(port, request))
  const idle = [...clients]
  const echo = (): Promise<Uint8Array> => {
    const client = idle.pop() as LeanClient
    return client.send().finally(() => idle.push(client))
  }
  try {
    // Open all connections before the measurement begins.
    await Promise.all(clients.map(client => client.send()))
    const beforeMs = cpuMs()
    const sample = await drive({ echo, load: { bytes, inFlight }, durationMs, now: () => performance.now() })
    return { ...sample, cpu: ((cpuMs() - beforeMs) * 1000) / sample.calls }
  } finally {
    for (const client of clients) client.close()
  }
}
