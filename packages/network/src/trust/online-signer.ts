import { InstarError } from '@instar/formats'
import {
  authorizedKeyIds,
  loadKeystore,
  signatureThresholdOf,
  type OnlineKeys,
  type PassphraseSource,
  type TrustState
} from '@instar/signer/internal'

/**
 * The keys with which a peer renews trust documents. If several peers have such keys, `signers` is their number, and each has its own
 * `index`, so that their renewals do not conflict.
 */
export interface OnlineKeysOptions {
  /** A folder with a snapshot key and a timestamp key. Its other keys are not used. */
  readonly directory: string
  /** Provides the passphrase of the keys. It is used once, while the peer starts. */
  readonly passphrase?: PassphraseSource
  /**
   * This signer's index, from 0 to `signers` − 1. The signer uses only document numbers where `number % signers === index`, so two signers
   * never use the same number (§5). Default: 0, with one signer.
   */
  readonly index?: number
  readonly signers?: number
}

export interface OnlineSigner {
  readonly index: number
  readonly signers: number
  /** Returns this signer's keys that the newest root document authorizes. @throws InstarError KeyNotAuthorized */
  selectKeys(state: TrustState): OnlineKeys
}

const onlineRoles = ['snapshot', 'timestamp'] as const

/** The text that is signed to test a key. No trust document has this prefix, and the signature is discarded. */
const testText = new TextEncoder().encode('instar: may this key be used?')

/**
 * Unlocks the renewal keys at startup, so that a wrong passphrase is reported immediately instead of at the first renewal.
 *
 * @throws InstarError KeyNotFound, KeyUnsafe, KeyLocked, BadInput
 */
export async function openOnlineSigner(options: OnlineKeysOptions): Promise<OnlineSigner> {
  const { directory, index = 0, signers = 1, passphrase } = options
  const keystore = await loadKeystore(directory, passphrase === undefined ? {} : { passphrase })
  for (const role of onlineRoles) {
    if (keystore.keysFor(role).length > 0) continue
    throw new InstarError(
      'KeyNotFound',
      `${directory} has no ${role} key: a peer with online keys needs a snapshot key and a timestamp key.`
    )
  }
  for (const { role, protection, signer } of keystore.keys) {
    if (protection === 'passphrase' && onlineRoles.some(each => each === role)) await signer?.sign(testText)
  }
  return {
    index,
    signers,
    selectKeys(state) {
      const find = (role: (typeof onlineRoles)[number]) => {
        const threshold = signatureThresholdOf(state, role)
        if (threshold > 1)
          throw new InstarError(
            'KeyNotAuthorized',
            `the newest root requires ${threshold} signatures on each ${role}, but a peer makes only one: sign a root with a threshold of 1 for snapshot and timestamp.`
          )
        const authorized = authorizedKeyIds(state, role)
        const found = keystore.keysFor(role).find(({ key }) => authorized.includes(key.keyId))
        if (found !== undefined) return found
        throw new InstarError(
          'KeyNotAuthorized',
          `the newest root names none of the ${role} keys in ${directory}: restart the peer with the new ones, or without --online-keys.`
        )
      }
      return { snapshot: find('snapshot'), timestamp: find('timestamp'), index, signers }
    }
  }
}
