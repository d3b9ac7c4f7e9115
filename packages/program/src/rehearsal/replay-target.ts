// Lets a rehearsal replay recent reads against the program that runs on the copied data, and against that program's translators.

import { createConnection } from 'node:net'
import { InstarError, invariant, messageOf, type HostPlan } from '@instar/formats'
import type { ReplayTarget, RunWithIsolatedHost, SampledRead } from '@instar/driver'
import { startCpuMeter, type SharedNamespaces } from '@instar/sandbox'
import { loopback } from '../network/ports.js'
import { forwardFromNamespace } from '../network/relays.js'
import { withProgramPort, type ProgramRunner } from '../processes/program-runner.js'
import type { OutputSuppressingLauncher } from './muting-launcher.js'

interface ReplayTargetInit {
  readonly visit: RunWithIsolatedHost
  readonly launcher: OutputSuppressingLauncher
  readonly signal: AbortSignal
}

/**
 * Runs `work` with a target to which it can send replayed reads. The target is the started program, plus its translators if a read needs
 * them. The output of the program and the translators is muted, because it could contain replayed credentials.
 */
export async function withReplayTarget<T>(
  { visit, signal, launcher }: ReplayTargetInit,
  { started }: ProgramRunner,
  plan: HostPlan,
  reads: readonly SampledRead[],
  work: (target: ReplayTarget) => Promise<T>,
  needsHost = reads.some(read => plan.past.some(each => each.revision === read.revision))
): Promise<T> {
  invariant(started !== undefined, 'a replay has a started program')
  const { processes } = started
  const connect: ReplayTarget['connect'] = name => {
    const endpoint = processes.endpoints.find(each => each.name === name)
    return endpoint && processes.network?.connect(endpoint)
  }
  const target = { connect, startCpuMeter: () => startCpuMeter(processes.runs.map(each => each.command.pid)) }
  if (reads.length > 0) launcher.mute()
  if (!needsHost) return work(target)
  let working: Promise<T> | undefined
  const visiting = withNetworkTo(launcher, started.port, network =>
    visit(
      withProgramPort(plan, started),
      signal,
      host => (working = work({ ...target, host })),
      reads.length > 0,
      network
    )
  )
  // If a replayed read has crashed the host process, the crash error quotes output that must stay muted. So return the result of `work`
  // instead, which shows that responses are missing.
  return visiting.catch(() => working ?? visiting)
}

/** Gives `work` a private network that reaches only one port of the machine's loopback (R23). @throws InstarError ProcessNotStarted */
async function withNetworkTo<T>(
  launcher: OutputSuppressingLauncher,
  port: number | undefined,
  work: (network: SharedNamespaces) => Promise<T>
): Promise<T> {
  const fail = (cause: unknown): never => {
    throw new InstarError('ProcessNotStarted', `The translators get no private network: ${messageOf(cause)}.`, {
      cause
    })
  }
  const network = await launcher.openNamespaces({ roots: new Map(), isVolatile: true }).catch(fail)
  try {
    network.write('hosts', `${loopback} localhost\n`)
    if (port === undefined) return await work(network)
    const address = { host: loopback, port }
    const forwarder = await forwardFromNamespace(network, address, async () => createConnection(address)).catch(fail)
    return await work(network).finally(() => forwarder.close())
  } finally {
    await network.close()
  }
}
