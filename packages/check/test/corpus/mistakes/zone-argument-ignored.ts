import { correctDiary, createDiaryPatch, Diary } from '../bases/diary.js'
import type { Mistake } from '../mistake.js'

class Patched extends Diary {
  override today() {
    return super.today('UTC')
  }
}

export default {
  planted: 'a patch ignores the time zone that the caller names',
  needs: 'a named time zone',
  found: { kind: ['sequence', 'identity'], naming: /today\("\w+\// },
  wrong: createDiaryPatch(Patched),
  corrected: correctDiary
} satisfies Mistake
