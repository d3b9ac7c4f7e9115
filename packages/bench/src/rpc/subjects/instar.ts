import { connect } from '@instar/client'
import { bench } from '../../fixtures/contract.js'
import type { Echo } from '../../measurement/drive.js'
import type { Target } from './target.js'

/**
 * Connects to an Instar peer and calls its object. Each call passes through all parts of Instar: client, peer,
 * host process, contract and class.
 */
export async function connectInstar({
  ticket,
  peer,
  method,
  version
}: Extract<Target, { kind: 'instar' }>): Promise<Echo> {
  const client = await connect({ ticket })
  const object = client.object(bench, peer, { version })
  return method === 'echo' ? bytes => object.echo(bytes) : bytes => object.write(bytes)
}
