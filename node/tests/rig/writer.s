# A guest in one boot sector. It counts its boots in the second sector of its disk, and writes that sector at once and then
# four times a second. After each write it prints the count on its serial port, or E if the write failed.
    .code16
    .set COUNT, 0x8000
    .set READ, 0x0201
    .set WRITE, 0x0301

    push $0
    pop %ds
    push %ds
    pop %es
    sti
    mov $READ, %ax
    call transfer
    incb COUNT
again:
    mov $WRITE, %ax
    call transfer
    mov $'E', %al
    jc print
    mov COUNT, %al
    add $'0', %al
print:
    mov $0x3f8, %dx
    out %al, %dx
    .rept 4
    hlt
    .endr
    jmp again

# Has the BIOS read or write the second sector of the first disk.
transfer:
    mov $COUNT, %bx
    mov $2, %cx
    mov $0x80, %dx
    int $0x13
    ret

# Glance and Nova refuse a boot sector that has no partition: a Linux one in the third and fourth sectors.
    .org 446
    .byte 0x80, 0, 3, 0, 0x83, 0, 4, 0
    .long 2, 2

    .org 510
    .byte 0x55, 0xaa
