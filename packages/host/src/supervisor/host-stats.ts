import type { BuildProgress, FacadeDescription } from '@instar/simulator-runtime/host'
import type { HostMeasures } from '../protocol/host-protocol.js'

/** What the status and the metrics show of a peer's host process and its calls. */
export interface HostStats extends Partial<HostMeasures> {
  readonly plan?: number
  readonly pid?: number
  readonly facades: readonly FacadeDescription[]
  readonly building?: readonly BuildProgress[]
  readonly serving: boolean
  readonly switching: boolean
  readonly uptimeMs?: number
  readonly calls: { readonly running: number; readonly total: number; readonly cut: number; readonly resent: number }
  readonly held: { readonly calls: number; readonly bytes: number; readonly total: number; readonly refused: number }
}
