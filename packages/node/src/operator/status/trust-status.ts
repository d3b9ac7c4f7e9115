import { defined } from '@instar/core'
import type { OnlineSigner, RenewalStatus, TrustService } from '@instar/network'
import { headsOf, rolesToSign } from '@instar/signer'
import type { TrustStatus } from '../schema/status.js'
import { wallMs } from '../../clock.js'
import { stopsOf } from './stops-shown.js'

/** The status of trust document renewal, at a peer that holds the online keys. */
export interface RenewalSource {
  readonly signer: Pick<OnlineSigner, 'index' | 'signers'>
  readonly status: () => RenewalStatus
}

/** Creates the part of the status that describes the trust documents. */
export function trustStatus(trust: TrustService, renewal: RenewalSource | undefined): TrustStatus {
  const heads = headsOf(trust.state())
  const until = trust.freshUntilMs()
  return {
    root: heads.root?.version ?? 0,
    targets: heads.targets?.version ?? 0,
    timestamp: heads.timestamp?.version ?? 0,
    ...defined({ freshUntil: until === 0 ? undefined : new Date(until).toISOString() }),
    fresh: wallMs() < until,
    expired: [...rolesToSign(trust.state(), wallMs())],
    ...defined({ renewal: renewal && renewalStatus(renewal) }),
    ...stopsOf(trust.state())
  }
}

function renewalStatus({ signer, status }: RenewalSource): NonNullable<TrustStatus['renewal']> {
  const { nextMs } = status()
  return {
    signer: signer.index,
    signers: signer.signers,
    ...defined({ next: nextMs === undefined ? undefined : new Date(Math.max(nextMs, wallMs())).toISOString() })
  }
}
