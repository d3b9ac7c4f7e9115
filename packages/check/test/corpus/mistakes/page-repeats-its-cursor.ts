import { correctDiary, createDiaryPatch, Diary } from '../bases/diary.js'
import type { Mistake } from '../mistake.js'

class Patched extends Diary {
  override page(after: number | null) {
    return super.page(after === null ? null : after - 1)
  }
}

export default {
  planted: 'a patch begins a page with the last item of the page before',
  needs: 'a cursor',
  found: { kind: ['sequence', 'identity'], naming: /page\(\d{16}\)/ },
  wrong: createDiaryPatch(Patched),
  corrected: correctDiary
} satisfies Mistake
