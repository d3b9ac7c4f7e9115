import { correctNames, createNamesUpgrade, foldCase, FutureFoldedNames } from '../bases/names.js'
import type { Mistake } from '../mistake.js'

class GivesAll extends FutureFoldedNames {
  override async names(): Promise<string[]> {
    return [...new Set((await this.ctx.delegate.names()).map(foldCase))].sort()
  }
}

export default {
  planted: 'an answer exceeds the size limit of the contract',
  found: { kind: 'type', naming: /v2\.names\(\)[^]*OutOfContract/ },
  wrong: createNamesUpgrade({ future: GivesAll }),
  corrected: correctNames
} satisfies Mistake
