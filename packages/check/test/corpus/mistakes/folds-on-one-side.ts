import { correctNames, createNamesUpgrade, foldCase, PastNames, v1 } from '../bases/names.js'
import type { Mistake } from '../mistake.js'

class DoesNotFold extends PastNames {
  override async $remove({ args: [name] }: Parameters<PastNames['$remove']>[0]) {
    const spelled = (await this.names()).filter(each => each === foldCase(name))
    for (const each of spelled) await this.ctx.state.del(`.${each}`)
    return spelled.map(each => v1.remove(each))
  }
}

export default {
  planted: 'one side compares names exactly, the other ignores capital letters',
  found: { kind: 'shadow', naming: /v2\.remove/ },
  wrong: createNamesUpgrade({ past: DoesNotFold }),
  corrected: correctNames
} satisfies Mistake
