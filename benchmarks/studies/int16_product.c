/* Matrix products in 16-bit integers with AVX2. int16_product.py compiles this, and describes the layouts. */
#include <immintrin.h>
#include <math.h>
#include <stdint.h>

enum { TILE_ROWS = 4, TILE_COLUMNS = 16, CACHE_LINE = 64, BLOCK_BYTES = 300000 };

/* By the Cauchy-Schwarz inequality, two rounded rows of this norm have a dot product below 2^31. */
static const float LARGEST_NORM = 46000;

/* Round each row to whole multiples of its own unit, the smallest that cannot overflow. */
void quantize(long num_rows, long width, const float *rows, int16_t *whole, float *units) {
  for (long row = 0; row < num_rows; row++, rows += width, whole += width) {
    double squares = 0;
    float largest = 0;
    for (long at = 0; at < width; at++) {
      squares += (double)rows[at] * rows[at];
      largest = fmaxf(largest, fabsf(rows[at]));
    }
    units[row] = fmaxf(largest / INT16_MAX, sqrt(squares) / LARGEST_NORM);
    float scale = units[row] > 1e-36f ? 1 / units[row] : 0;
    for (long at = 0; at < width; at++) whole[at] = (int)rintf(rows[at] * scale);
  }
}

/* One tile of the product. Meanwhile, `step` bytes of later weights per pair of inputs are fetched from `ahead`. */
static inline void tile(long width, const int16_t *rows, const float *row_units, const __m256i *panel,
                        const float *panel_units, float *out, long num_columns, const char *ahead, long step) {
  __m256i sums[TILE_ROWS][2] = {0};
#pragma GCC unroll 4
  for (long at = 0; at < width; at += 2, panel += 2, ahead += step) {
    _mm_prefetch(ahead, _MM_HINT_T1);
    for (int row = 0; row < TILE_ROWS; row++) {
      __m256i pair = _mm256_broadcastd_epi32(_mm_loadu_si32(rows + row * width + at));
      for (int half = 0; half < 2; half++)
        sums[row][half] = _mm256_add_epi32(sums[row][half], _mm256_madd_epi16(pair, panel[half]));
    }
  }
  for (int row = 0; row < TILE_ROWS; row++)
    for (int half = 0; half < 2; half++) {
      __m256 units = _mm256_loadu_ps(panel_units + 8 * half) * row_units[row];
      _mm256_storeu_ps(out + row * num_columns + 8 * half, _mm256_cvtepi32_ps(sums[row][half]) * units);
    }
}

/* Each block of rows stays in the cache while all panels of the weights pass by. */
void multiply(long num_rows, long num_columns, long width, const int16_t *rows, const float *row_units,
              const int16_t *panels, const float *column_units, float *out) {
  long block = (BLOCK_BYTES / (2 * width * TILE_ROWS) + 1) * TILE_ROWS;
  for (long first = 0; first < num_rows; first += block) {
    long end = first + block < num_rows ? first + block : num_rows;
    long step = CACHE_LINE * TILE_ROWS / (end - first) + 1;
    for (long column = 0; column < num_columns; column += TILE_COLUMNS) {
      const int16_t *panel = panels + column * width;
      const char *ahead = (const char *)(panel + TILE_COLUMNS * width);
      for (long row = first; row < end; row += TILE_ROWS, ahead += step * width / 2)
        tile(width, rows + row * width, row_units + row, (const __m256i *)panel, column_units + column,
             out + row * num_columns + column, num_columns, ahead, step);
    }
  }
}
