import type { DocumentVerdict, Submission } from '@instar/node/control'
import type { ControlClient } from '../control/control-client.js'
import type { Output } from '../io.js'
import { Refused } from '../refused.js'

/** Sends documents to a peer and prints for each whether the peer accepts it. @throws Refused if the peer does not accept a document */
export async function submitDocuments(client: ControlClient, submission: Submission, output: Output): Promise<void> {
  const verdicts = await client.submit(submission)
  for (const verdict of verdicts) output.result(verdict, () => `  ${verdictWords(verdict)}`)
  const refused = verdicts.find(isRefusal)
  if (refused !== undefined) throw new Refused(`The peer refused ${verdictWords(refused)}.`)
}

/** Whether the peer refused a document. A document that the peer already has does not count as refused. */
function isRefusal({ verdict, code }: DocumentVerdict): boolean {
  return verdict === 'reject' || (verdict === 'ignore' && code !== 'Known')
}

function verdictWords({ document, verdict, code, detail }: DocumentVerdict): string {
  const why = [code, detail].filter(part => part !== undefined).join(': ')
  return `${document}: ${verdict}${why === '' ? '' : ` (${why})`}`
}
