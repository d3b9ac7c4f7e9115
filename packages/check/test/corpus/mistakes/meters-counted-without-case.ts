import { correctDiary, createDiaryPatch, Diary } from '../bases/diary.js'
import type { Mistake } from '../mistake.js'

class Patched extends Diary {
  override async meters() {
    return new Set((await this.all()).map(({ meter }) => meter.toLowerCase())).size
  }
}

export default {
  planted: 'a patch counts two names as one if they differ only in case',
  needs: 'names in both cases',
  found: { kind: ['sequence', 'identity'], naming: /record\("[A-C]"/ },
  wrong: createDiaryPatch(Patched),
  corrected: correctDiary
} satisfies Mistake
