# The shim's analysis and its builds with sanitizers, included by the Makefile. They need GCC 14 or later.
# The shim itself is built by its build.sh.
SHIM := src/platform/memory/shim
FUZZ := test/fuzz/shim
C_FILES = $(shell find src test -name '*.[ch]')
# Each version formats differently. Debian 12 and Debian 13 both have this one.
CLANG_FORMAT := clang-format-19

.PHONY: lint-c format-c

lint-c:
	@$(CLANG_FORMAT) --style=file:config/tools/clang-format.yaml --dry-run --Werror $(C_FILES)
	@# Without optimization, which would remove some faults before the analyzer sees them. Fuzz targets leak on purpose.
	@for file in $(filter-out $(FUZZ)/% %.h,$(C_FILES)); do \
	  gcc -std=gnu23 -S -o - -fanalyzer -Wall -Wextra -Wshadow -Wconversion -Wno-sign-conversion -Wvla -Wformat=2 -Werror $$file \
	    >/dev/null || exit; \
	done

format-c:
	@$(CLANG_FORMAT) --style=file:config/tools/clang-format.yaml -i $(C_FILES)

SANITIZED := build/sanitized
SANITIZED_GCC := gcc -std=gnu23 -g -O1 -fPIC -fno-omit-frame-pointer -Wall -Wextra -Wno-unused-parameter -I$(SHIM) -I$(FUZZ) \
  -fsanitize=address,undefined,bounds-strict,float-cast-overflow -fno-sanitize-recover=all
SANITIZED_OBJECTS := $(patsubst $(SHIM)/%.c,$(SANITIZED)/%.o,$(wildcard $(SHIM)/*.c))

$(SANITIZED)/%.o: $(SHIM)/%.c $(wildcard $(SHIM)/*.h) config/tools/shim-checks.mk
	@mkdir -p $(@D)
	@$(SANITIZED_GCC) -c -o $@ $<

$(SANITIZED)/twinrun-shim.so: $(SANITIZED_OBJECTS)
	@$(SANITIZED_GCC) -shared -o $@ $^

$(SANITIZED)/driver.o: $(FUZZ)/driver.c $(FUZZ)/driver.h $(SANITIZED)/shim.o
	@$(SANITIZED_GCC) -c -o $@ $<

# A file that the target or the driver includes is not linked again.
# -no-pie: with 32 bits of address randomization, a program can be loaded where AddressSanitizer has its heap.
$(SANITIZED)/fuzz-%: $(FUZZ)/targets/%.c $(SANITIZED)/driver.o $(SANITIZED_OBJECTS)
	@$(SANITIZED_GCC) -no-pie -o $@ \
	  $(filter-out $(shell sed -n 's|^.include "\(.*\)[.]c"|$(SANITIZED)/\1.o|p' $< $(FUZZ)/driver.c),$^)
