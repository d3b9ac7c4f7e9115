import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, createTemporaryFolder, type LocalNetwork } from '@instar/cli/testing'
import { fixturePath } from '../fixture.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { workloadMetricUnits } from '../measurement/load.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { compareWithOtherBuild, labelAsOtherBuild, loadInstarBuild } from '../other-build.js'
import { findDescendantByCommandLine, readCpuMsWithExitedChildren } from '../processes/usage.js'
import type { BenchmarkSuite, BenchmarkSuiteContext } from '../suite.js'
import {
  assertHttpToolsInstalled,
  measureDownloadSpeed,
  runWrk,
  startNginx,
  type HttpLoadTarget,
  type HttpWorkload
} from './tools.js'

interface Subject extends HttpLoadTarget {
  readonly name: string
  /** Returns the processor time of the proxy so far, without the program and the client. */
  readonly cpuMs: () => number
}

/** The warm-up is a number of requests and not a duration, because V8 optimizes code after a number of calls. */
const warmUpRequests = 20_000
const baselines = ['nginx']
const scopedTokenCaseName = 'Instar, scoped token'
const betweenMembersCaseName = 'Instar, between members'
const loads: readonly HttpWorkload[] = [
  { verb: 'GET', path: '/notes/7' },
  { verb: 'POST', path: '/notes', body: JSON.stringify('x'.repeat(98)) }
].flatMap(request => [64, 1].map(inFlight => ({ ...request, inFlight })))

/** Compares a peer's HTTP listener with nginx. Both forward requests to the same server process. */
export const httpSuite: BenchmarkSuite = {
  name: 'http',
  summary: 'requests and downloads that a peer pipes from a program, compared with nginx',
  async run(context) {
    assertHttpToolsInstalled()
    context.progress('starting a peer with a program')
    const folder = createTemporaryFolder('instar-bench-')
    const started: Array<{ stop(): Promise<unknown> }> = []
    const start = async (build: { createLocalNetwork: typeof createLocalNetwork }) => {
      const network = await build.createLocalNetwork({ classes: [fixturePath('bench-program')] })
      started.push(network)
      return { network, ...(await startPeer(network)) }
    }
    try {
      const instar = await start({ createLocalNetwork })
      const nginx = await startNginx(folder, instar.programPort)
      started.push(nginx)
      const subjects: Subject[] = [
        { name: 'nginx', url: nginx.url, cpuMs: () => readCpuTimeMs(nginx.pid) },
        { name: 'Instar', ...instar }
      ]
      const scoped = [{ name: scopedTokenCaseName, ...instar, headers: await createScopedTokenHeaders(instar.network) }]
      if (context.against !== undefined) {
        const other = await start(await loadInstarBuild(context.against))
        subjects.push({ name: labelAsOtherBuild('Instar'), ...other })
        scoped.push({
          name: labelAsOtherBuild(scopedTokenCaseName),
          ...other,
          headers: await createScopedTokenHeaders(other.network)
        })
      }
      const pair = await createLocalNetwork({ classes: [fixturePath('bench-member')] })
      started.push(pair)
      const members = await startMembers(pair)
      for (const load of loads) await measureRequests(context, [...subjects, ...scoped, members], load, folder)
      for (const isChunked of [false, true]) await measureDownloads(context, subjects, isChunked)
    } finally {
      await Promise.all(started.map(each => each.stop()))
      await rm(folder, { recursive: true })
    }
  }
}

async function startPeer(network: LocalNetwork) {
  const peer = network.addPeer(`peer-${network.peers.length + 1}`)
  await peer.start({ words: ['--allow-programs', '--http', '0'] })
  await peer.until('serves its program', ({ served }) => served !== undefined)
  const { port } = (await (await fetch(`${peer.httpUrl}/about`)).json()) as { port: number }
  const programPid = findDescendantByCommandLine(peer.pid ?? 0, `main.js\0${port}`)
  return {
    peer,
    url: peer.httpUrl,
    programPort: port,
    cpuMs: () => readCpuTimeMs(peer.pid) - readCpuTimeMs(programPid)
  }
}

async function createScopedTokenHeaders(network: LocalNetwork): Promise<string[]> {
  return [`Authorization: Bearer ${await network.createToken('bench', '--method', 'read', '--method', 'add')}`]
}

/** Starts two peers, to measure requests from one peer's program to the other's. The measured processor time includes both peers. */
async function startMembers(network: LocalNetwork): Promise<Subject> {
  const [receiver, caller] = [await startPeer(network), await startPeer(network)]
  await receiver.peer.until('knows the caller', ({ peerCounts }) => peerCounts.admitted === 1)
  const file = await readFile(join(caller.peer.dataDirectory, 'members', 'members.json'), 'utf8')
  const members = JSON.parse(file) as Array<{ isSelf: boolean; endpoints: { port: string } }>
  const url = `http://${members.find(each => !each.isSelf)?.endpoints.port}`
  return { name: betweenMembersCaseName, url, cpuMs: () => caller.cpuMs() + receiver.cpuMs() }
}

/** Returns the processor time of a process tree. It includes children that have exited, so that the total does not drop when an idle host exits. */
function readCpuTimeMs(pid = 0): number {
  return process.platform === 'linux' ? readCpuMsWithExitedChildren(pid) : NaN
}

async function measureRequests(
  context: BenchmarkSuiteContext,
  subjects: Subject[],
  load: HttpWorkload,
  folder: string
) {
  const { quick, runs: rounds = quick ? 1 : 5, report } = context
  const caseOf = (name: string): string => `${load.verb} ${load.path}, ${load.inFlight} in flight: ${name}`
  const samples = await measureSelectedCases(context, {
    subjects,
    caseOf,
    rounds,
    warmUps: 1,
    async measure(subject, isWarmUp) {
      for (let sent = 0; isWarmUp && !quick && sent < warmUpRequests;) {
        context.signal.throwIfAborted()
        sent += (await runWrk(folder, subject, load, 2)).calls
      }
      const beforeMs = subject.cpuMs()
      const sample = await runWrk(folder, subject, load, quick ? 1 : 2)
      return { ...sample, cpu: ((subject.cpuMs() - beforeMs) * 1000) / sample.calls }
    }
  })
  const compared = { suite: 'http', samples, units: workloadMetricUnits, baselines, caseOf }
  for (const each of [...compareWithBaselines(compared), ...compareWithOtherBuild(compared)]) report(each)
  compareWithBaselines({ ...compared, baselines: ['Instar'] })
    .filter(each => each.case === caseOf(betweenMembersCaseName) && each.baseline !== null)
    .forEach(report)
}

async function measureDownloads(context: BenchmarkSuiteContext, subjects: Subject[], isChunked: boolean) {
  const { quick, runs: rounds = quick ? 1 : 5, report } = context
  const bytes = quick ? 2e8 : 1e9
  const caseOf = (name: string): string => `${isChunked ? 'chunked ' : ''}download of ${bytes / 1e9} GB: ${name}`
  const samples = await measureSelectedCases(context, {
    subjects,
    caseOf,
    rounds,
    warmUps: 1,
    async measure({ url, cpuMs }) {
      const beforeMs = cpuMs()
      const speed = await measureDownloadSpeed(`${url}/${isChunked ? 'chunked' : 'download'}/${bytes}`, bytes)
      return { speed, 'total cpu': cpuMs() - beforeMs }
    }
  })
  const compared = { suite: 'http', samples, units: { speed: 'MB/s', 'total cpu': 'ms' }, baselines, caseOf }
  for (const each of [...compareWithBaselines(compared), ...compareWithOtherBuild(compared)]) report(each)
}
