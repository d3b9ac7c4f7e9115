import { needs } from '../fixtures/needs.js'
import { standIn } from '../fixtures/software/software.js'
import { testRecipes } from './recipes.js'

testRecipes([standIn], needs('caddy', 'network namespaces'))
