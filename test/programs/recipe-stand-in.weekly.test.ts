import { needs } from '../fixtures/needs.js'
import { standInSoftware } from '../fixtures/software/software.js'
import { testRecipes } from './recipes.js'

testRecipes([standInSoftware], needs('caddy', 'network namespaces'))
