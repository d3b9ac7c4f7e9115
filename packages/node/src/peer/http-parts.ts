import { messageOf } from '@instar/core'
import { onDisk } from '@instar/disk'
import { KeyStore } from '../calls/http/key-store.js'
import { defaultHttpLimits as limits } from '../calls/http/limits.js'
import { Listener } from '../calls/http/listener.js'
import type { HttpSettings } from '../calls/http/settings.js'
import { monoMs } from '../clock.js'
import type { Foundation } from './foundation.js'
import type { NetworkParts } from './network-parts.js'
import type { ObjectParts } from './object-parts.js'

export interface RunningHttp {
  readonly url: string
  stop(): Promise<void>
}

type Parts = Foundation & NetworkParts & ObjectParts & { readonly isProgram: () => boolean }

/** Connects the HTTP listener with the other parts of the peer, and starts it. @throws InstarError PortInUse, BadConfig */
export async function startHttp(settings: HttpSettings, parts: Parts): Promise<RunningHttp> {
  const { config, directory, engine, events, host, run, programs, rpc, health, access, log } = parts
  const { httpKeys } = directory.paths
  const running = (): number => host.lastServed()?.plan.object.version ?? 0
  const keys = await onDisk(httpKeys, () => KeyStore.open(httpKeys, limits.keysMax, running))
  events.on('stateChanged', () => {
    keys.saveHistory().catch((thrown: unknown) => log.warn(`${httpKeys} cannot be written: ${messageOf(thrown)}`))
  })
  const listener = new Listener({
    ...{ settings, limits, rpc, health, access, keys, log },
    programGate: programs.gate,
    holdMs: config.queue.ageMaxMs,
    served: () => ({
      routes: engine.routes(),
      facades: host.lastServed()?.facades ?? [],
      running: engine.state.running
    }),
    isProgram: parts.isProgram,
    refuseCommands: () => run.refusal(),
    now: monoMs
  })
  try {
    return { url: await listener.start(), stop: () => listener.stop().finally(() => keys.close()) }
  } catch (thrown) {
    await keys.close()
    throw thrown
  }
}
