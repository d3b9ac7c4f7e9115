import { defineSpecification } from '@instar/check'
import { coloursView } from './v2.specification.ts'
import upgrade from './v3-twin.ts'
import { countingSpecificationInit } from './v3.specification.ts'

export default defineSpecification(upgrade, {
  ...countingSpecificationInit,
  views: { old: coloursView, new: coloursView }
})
