# A guest in one boot sector. Four times a second it writes the second sector of its disk, and then prints W on its serial
# port, or E if the write failed. If it has an RTL8139 card, it answers every ping that is sent to its MAC address.
# It sends nothing unasked, not even an answer to ARP.
    .code16
    .set RING, 0x8000
    .set LENGTH, RING + 2
    .set FRAME, RING + 4

# Writes a register of the card, whose first port is in bp.
.macro put register, value, through=%eax
    lea \register(%bp), %dx
    mov \value, \through
    out \through, %dx
.endm

# Exchanges two neighbouring fields of the frame.
.macro exchange offset, size
    mov $FRAME + \offset, %si
    mov $\size, %cx
1:  lodsb
    xchg %al, \size - 1(%si)
    mov %al, -1(%si)
    loop 1b
.endm

    xor %bp, %bp
    mov %bp, %ds
    mov %bp, %es
    cld
    sti

# Has the BIOS find the card, allow it to access memory, and name its ports.
    mov $0xb102, %ax
    mov $0x10ec, %dx
    mov $0x8139, %cx
    mov %bp, %si
    int $0x1a
    jc write
    mov $0xb10b, %ax
    mov $4, %di
    mov $7, %cl
    int $0x1a
    mov $0xb109, %ax
    mov $0x10, %di
    int $0x1a
    and $0xfffc, %cx
    mov %cx, %bp

# After a reset, the next frame arrives at the start of the ring.
listen:
    movw $0, LENGTH
    put 0x37, $0x10, %al
    put 0x30, $RING
    put 0x44, $2
    put 0x37, $0x0c, %al

write:
    mov $0x0301, %ax
    mov $0x7c00, %bx
    mov $2, %cx
    mov $0x80, %dx
    int $0x13
    mov $'E', %al
    jc print
    mov $'W', %al
print:
    mov $0x3f8, %dx
    out %al, %dx
    .rept 4
    hlt
    .endr
    test %bp, %bp
    jz write
    movzwl LENGTH, %ebx
    sub $4, %bx
    jb write

# Turns the echo request into a reply: addresses, type and checksum.
    exchange 0, 6
    exchange 26, 4
    movb $0, FRAME + 34
    addw $8, FRAME + 36
    adcw $0, FRAME + 36
    put 0x20, $FRAME
    put 0x10, %ebx
    jmp listen

    .org 510
    .byte 0x55, 0xaa
