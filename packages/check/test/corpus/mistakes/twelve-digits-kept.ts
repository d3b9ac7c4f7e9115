import { correctDiary, createDiaryPatch, Diary } from '../bases/diary.js'
import type { Mistake } from '../mistake.js'

class Patched extends Diary {
  override record(meter: string, value: number) {
    return super.record(meter, Number(value.toPrecision(12)))
  }
}

export default {
  planted: 'a patch rounds numbers to twelve digits',
  needs: 'large numbers',
  found: { kind: ['sequence', 'identity'], naming: /record\(.*\d{13}/ },
  wrong: createDiaryPatch(Patched),
  corrected: correctDiary
} satisfies Mistake
